// Package rolling moves the leadership, and restarts one member after the other. TLS plans and upgrades share
// it: a member's turn ([CheckTurn]), the waits of a step, and the end of a party's command ([Party]).
//
// [Actions] turns a machine's steps in such a plan into the actions of a runner. Every step gets the same
// waits, and every failed step says how the plan resumes.
//
// # Moving the leadership
//
// A [MoveSession] moves the leadership without failing the writes of clients. Raft drops proposals while the
// leadership moves, and etcd's client does not repeat them. So a session on each member's machine delays new
// requests until the move is over.
//
// Each delay expires in the kernel, whatever happens to this process. Where requests cannot be delayed, a
// session says so and continues. docs/reference/hosts.md has the details.
package rolling
