// Package planstore keeps the plans of a cluster in its backup repository: their documents, and the locks
// under which they are executed.
package planstore
