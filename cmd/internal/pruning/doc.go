// Package pruning applies the configured retention, and reports if no machine does. Each prune leaves a note
// in the store, so that machines which cannot prune know whether another one does.
package pruning
