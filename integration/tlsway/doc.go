// Package tlsway tests the commands of docs/operate/tls.md on machines, from plaintext through a CA rotation,
// while stock clients, a kube-apiserver and stewardd keep working. It has tests only.
//
// # Faults
//
// The soak disturbs the plans, without an API server. Two clients write 200 keys a second each, without
// retries. One uses plaintext until the plan waits for it to leave, the other TLS from the mixed phase on.
// Afterwards every acknowledged key is read back.
//
// A command is killed at the five points of a step, or at random moments, and is repeated. While it is away,
// the leader does not hand over. If the plan finishes meanwhile, the command needs the plan's ID, or it
// proposes a new rotation.
//
// A plan is rolled back from a random step of each phase. The member list, etcd's arguments and all files in
// /etc must then be as before. The exceptions are steward's copies, new directories, and a pod's annotation
// etcd-steward/restarted.
//
// Another member is killed at a random step of each phase, and the same crashes are repeated without a plan.
// A crash's period lasts from 2 s before it to 1 s after it, and two election timeouts longer for a leader.
// Outside these periods, no more writes may fail with the plan than without. Inside them, the plan must not
// be worse more often than chance explains (one-sided sign test, p < 0.01). That finds a consistent
// difference, not a single outlier.
//
// With --safe, a member also comes back with its settings from before the plan, and must serve linearizable
// reads. The plan does not repair it: the test restores its file and restarts it.
package tlsway
