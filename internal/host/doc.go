// Package host detects how etcd and the control plane run on this machine. It reads files and processes, and
// changes nothing: that is for package control. An ambiguity is an error that names the candidates, never a
// guess. Begin with [Detect], which returns a [Machine].
//
// To detect a further kind of unit, add it to detect_unit.go. A further program that starts etcd belongs to
// package cmdline.
//
// # Checks before a start or a stop
//
// [CheckStarters] finds what could start an etcd, or overwrite its data, besides its unit or its manifest.
// Every finding has the command that disables it.
//
// [PeerTLS] and [CheckServerTLS] check whether the certificates in an etcd's settings are valid for its URLs,
// before it starts.
//
// # Reaching this machine's servers
//
// [Reach] says how to reach an etcd of this machine.
//
// [AskAPIServer] asks an API server of this machine whether it is ready. It accepts an answer only from the
// holder of that server's certificate. It never uses a virtual address, which could lead to another server.
package host
