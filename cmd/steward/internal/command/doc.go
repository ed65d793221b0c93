// Package command is what all commands of steward share: the flag parser, help, and common parts of screens.
//
// A [Spec] declares a command, and a [Tree] parses the command line and runs it. A [Call] is one run: a
// session, with the command's own flags and arguments.
//
// The files print_*.go print what several groups of commands show: backups, findings, keys and members.
package command
