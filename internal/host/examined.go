package host

import (
	"time"

	"etcd-steward/internal/fact"
)

// Examined has what a checkup has found on the machine itself.
type Examined struct {
	// Unread are the files that could not be read, and may hide a finding.
	Unread []Problem
	// Surplus is read if the stopped member has writes that its running cluster lacks.
	Surplus fact.Status
	// Doubt is a sign that the running cluster began empty in place of other data; nil if there is none.
	Doubt *Cause
	// Faults are those of this machine's etcd, which is Member.
	Faults []Cause
	Member string
	// ControlPlane is a program of Kubernetes that fails although etcd works; nil if none is known to.
	ControlPlane *Cause
	Kept         []Kept
	// MayHavePlan reports a sign of an unfinished plan, other than in the configured store.
	MayHavePlan bool
}

// Kept is something that steward has set aside on this machine.
type Kept struct {
	Sort  KeptSort
	Path  string
	Etcd  string // the name of the etcd whose data it is, if any
	Since time.Time
}

// A KeptSort says what was set aside.
type KeptSort int

// The sorts.
const (
	OldData      KeptSort = iota // a renamed data directory
	UnusedData                   // built by a plan, and not in place
	Leftover                     // a working directory
	OldSnapshot                  // taken or imported without a store
	OldFile                      // settings, certificates or a program
	HeldManifest                 // of a static pod that must not start
)
