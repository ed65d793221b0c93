// Package probe has the names under which release 4b9f3d0 exported the survey of all members.
package probe

import "etcd-steward/internal/probe"

// Types of release 4b9f3d0.
//
// Deprecated: Kept only for programs that were written against that release.
//
//nolint:revive // each is documented where it is defined
type (
	Access    = probe.Access
	Again     = probe.Again
	Agreement = probe.Agreement
	Alarm     = probe.Alarm
	Answer    = probe.Answer
	Bucket    = probe.Bucket
	Conn      = probe.Conn
	Dissent   = probe.Dissent
	Hash      = probe.Hash
	Histogram = probe.Histogram
	Member    = probe.Member
	Metrics   = probe.Metrics
	Options   = probe.Options
	View      = probe.View
)

// Functions of release 4b9f3d0.
//
// Deprecated: Kept only for programs that were written against that release.
var (
	Dial             = probe.Dial
	DialURL          = probe.DialURL
	Look             = probe.Look
	ReadCertificates = probe.ReadCertificates
	Settled          = probe.Settled
)
