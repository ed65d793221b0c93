// Package page renders the status page of stewardd: one HTML document from a plain [Model], with its style,
// script and drawings inline. It does no I/O of its own, and the size of a cluster's part is bounded.
package page
