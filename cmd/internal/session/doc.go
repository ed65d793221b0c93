// Package session is what every operation needs around it: the configuration, the store and etcd that it
// names, the person who is asked, the output, and the audit log. It needs no flag parser.
//
// A command, a step of a recovery and a pass of healing each get a [Session], and call [Session.Run].
package session
