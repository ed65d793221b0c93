// Package rollout plans and executes changes of TLS on a live cluster: enabling TLS, and rotating its
// certificates or its CA.
//
// # Planning
//
// [New] makes a plan: which machine does what, in which order, and with which settings. Planning reads no
// files and makes no requests.
//
// # Execution
//
// A [Part] executes one machine's party of a plan; begin with [Site.Join]. Every action can be repeated after
// a crash. A member restarts only while all others are up, and returns to its previous files if it does not
// serve afterwards. Private keys never leave their machine. Paths and settings come from this machine's own
// record, never from the store.
package rollout
