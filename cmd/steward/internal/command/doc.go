// Package command is what all commands of steward share: flags, help, configuration, questions, output and
// the audit log.
//
// A [Spec] declares a command, and a [Tree] parses the command line and runs it. A [Call] is one run, with
// its flags, arguments and streams. A [Session] adds the configuration, and opens the store, the repository
// and etcd.
//
// The files print_*.go print what several groups of commands show: backups, findings, keys and members.
package command
