// Package upgrade plans and executes a change of etcd's version on a live cluster.
//
// # Planning
//
// The rules say which versions may follow each other ([Route]), which settings they accept ([Hop.Translate]),
// and which machine does what ([New]). They read no files and make no requests.
//
// # Execution
//
// A [Part] executes one machine's party of a plan; begin with [Site.Join]. Every action can be repeated after
// a crash. A member restarts only while all others are up, and returns to its previous program if it does not
// serve afterwards. Programs, images and commands come from this machine's own flags, never from the store.
package upgrade
