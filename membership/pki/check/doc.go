// Package check collects certificates, and judges them by role: one file can serve clients well and fail as a
// peer. A role fails exactly if etcd would reject it, because files are read and verified as etcd does it. No
// result contains a key.
//
// [CollectMachine] and [CollectTargets] gather the files of a machine's programs, and what listeners answer
// to new handshakes. They change nothing, and need neither a running etcd nor root. An unreadable file and a
// port that does not answer are part of the result.
//
// [Judge] is pure: it reads no file and makes no handshake.
package check
