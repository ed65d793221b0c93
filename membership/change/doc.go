// Package change executes the plans of package membership: on the cluster, and on the machine of a member.
//
// Every action can be repeated after a crash: it first checks what is already so. Before each change it
// surveys the cluster again, and stops if anything else changed it. An addition that does not complete leaves
// no learner behind.
//
// The package does not prove that a member's data are good beyond equal hashes at one revision. Nor does it
// prove that an unreachable host is dead: --force is the operator's word for that, and the plan keeps it.
//
// Begin with [Site.Actions], which lists the actions. An [Operation] executes the operator's party of a plan.
// It rolls an addition back when it is interrupted before the new member has started.
package change
