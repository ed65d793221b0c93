// Package doctor explains known lines in the logs of etcd and its clients: what they mean, their cause, and
// what to do next. It reads a log of any size once, in bounded memory, in any wrapping (journald, container
// runtimes, zap's JSON or text). Every signature is text that etcd 3.5, 3.6 or 3.7 really writes, or names
// the program that does. If etcd ended for a reason that is not known, that is reported with the line.
//
// A log without findings does not prove that nothing is wrong. A problem counts as over only if the log
// itself says so.
//
// Begin with [Read], and with [Signatures] for the known lines. [ReadFile], [ReadJournal] and [ReadOwn] find
// and read a file, the journal of a unit, and the log of this machine's etcd.
package doctor
