// Package membership plans changes of the members of an etcd cluster: add, promote, remove, replace, update.
// Package membership/change executes the plans. Begin with [Origin], whose methods make them.
//
// Planning is pure. A change is planned only if its preconditions are met and every step was simulated with
// the rules of the running servers (membership/quorum). A refusal names the rule, the evidence and what would
// make the change safe. A plan becomes outdated when anything else changes the cluster.
//
// # Preconditions
//
// A [Gate] is a precondition that is not met. [GateCluster] has the rules that changes of members and
// maintenance share. They judge a survey and make no request. [PassGates] is the one way to refuse or
// override them.
//
// # Actions
//
// Plans in stores refer to the names of actions, such as [ActionAddMember], so their values must not change.
// A new step needs its name in plan.go, its action in membership/change, and a place in the plans that
// have it.
//
// # One change at a time
//
// A [ChangeLock] keeps a cluster to one change of members at a time, also between machines that share no
// store. The lock is a key in etcd with a lease, so the lock of a killed command expires.
//
// A cluster with an alarm accepts no key, and a change of members may be its repair. So only a lock that is
// known to be another plan's stops a change.
package membership
