package host

import (
	"slices"
	"time"

	"etcd-steward/internal/fact"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

// A Cause is why an etcd, or a program of its control plane, does not work, works badly, or would not start.
type Cause struct {
	Kind CauseKind `json:"kind"`
	// ID is one of the constants below, or that of doctor's signature; "" if none describes the cause.
	ID string `json:"id,omitempty"`
	// Host is set once the causes of several machines are put together.
	Host string `json:"host,omitempty"`
	// Text is one clause. Likely names what usually lies behind it.
	Text   string `json:"text"`
	Likely string `json:"likely,omitempty"`
	// Output is the line of a log that shows the cause, and File the one to look at.
	Output string `json:"output,omitempty"`
	File   string `json:"file,omitempty"`
	// Remedy has the steps for a person.
	Remedy []hint.Text `json:"remedy,omitempty"`

	// Seen is the time of a line in a log, or of the start that has failed. It is zero if the evidence has
	// no time, as with the present state of a file or a port.
	Seen time.Time `json:"seen,omitzero"`
	// Holds reports that the machine's present state shows the cause. Otherwise it has occurred, and may
	// have been removed since.
	Holds bool `json:"holds,omitempty"`
	// BarsChanges reports a mistake in the settings, until whose correction steward does not change etcd.
	BarsChanges bool `json:"bars_changes,omitempty"`

	// Final reports that a start has failed for good: etcd has given up by itself, or systemd will not start
	// it again. Only those who wait for a start are told.
	Final bool `json:"-"`
	// Rank is set with Host.
	Rank Rank `json:"-"`
}

// A CauseKind says what a cause is about.
type CauseKind string

const (
	// OfData is damage, or data that this member cannot use. No other kind is evidence against the data.
	OfData CauseKind = "data"
	// OfMount is a file system or a volume that is not where the data belongs. etcd may run without it.
	OfMount CauseKind = "mount"
	// OfSettings are settings with which etcd may run, but not on the data or at the address of its member.
	OfSettings CauseKind = "settings"
	// OfCertificates is a file of etcd's own that it cannot load, or that others do not accept.
	OfCertificates CauseKind = "certificates"
	// OfNetwork is a connection to another member that fails.
	OfNetwork CauseKind = "network"
	// OfSurroundings is anything else that is known, such as a port, a flag, a disk or the kubelet.
	OfSurroundings CauseKind = "surroundings"
	// OfEarlierData is a sign of data that the running cluster does not have.
	OfEarlierData CauseKind = "earlier-data"
	// OfUnknown is an end or a failed check that nothing explains.
	OfUnknown CauseKind = "unknown"
)

// The IDs of rows in doctor's table that decisions depend on.
const (
	SlowDisk      = "slow-disk"
	NoQuorum      = "no-quorum"
	LeaderChanges = "leader-changes"
	Plaintext     = "plaintext"
	PeerSilent    = "peer-unreachable"
	OpenFiles     = "open-files"
	RemovedMember = "removed-member"
)

// The IDs of causes that etcd's log does not show.
const (
	Restarts       = "restarts"          // etcd serves, and ends again and again
	WouldNotStart  = "would-not-start"   // it runs, but lacks something that it needs at its next start
	Saturated      = "connections"       // it accepts no more clients
	ForcesNew      = "force-new-cluster" // health has a finding of that name
	AddressChanged = "address-changed"   // the machine no longer has the address of its member
	RuntimeDown    = "runtime-down"      // no container runtime runs
	KubeletDown    = "kubelet-down"      // the kubelet is stopped, or keeps failing
	KubeletExpired = "kubelet-expired"   // the kubelet does not start with its certificate
)

// A Rank orders causes. What has a lower rank can explain what has a higher one, and not the reverse.
type Rank int

// The ranks.
const (
	RankSettings     Rank = iota // etcd is led to the wrong data or address
	RankCertificates             // its own ones are not accepted
	RankStart                    // it has ended, or would not start
	RankFault                    // it runs, and reports something that will not pass by itself
	RankNetwork                  // another member cannot be reached
	RankAiling                   // it works, but slowly or with interruptions
	RankOther                    // it reports something that a single client may have caused
	RankSymptom                  // it follows from any of the others
)

// Is reports whether two looks at a machine have found one cause: the same row of a table, or what a person
// would read as a repetition. c can be nil.
func (c *Cause) Is(other Cause) bool {
	return c != nil && (c.ID != "" && c.ID == other.ID || c.Kind == other.Kind && c.Text == other.Text)
}

// IsMisdirection reports whether a cause matters even while etcd runs. c can be nil.
func (c *Cause) IsMisdirection() bool { return c != nil && (c.Kind == OfMount || c.Kind == OfSettings) }

// IsAlarm reports whether a cause is worth a warning even while every member works.
func (c *Cause) IsAlarm() bool {
	alarms := []string{SlowDisk, Restarts, LeaderChanges, OpenFiles, Saturated, WouldNotStart}
	return slices.Contains(alarms, c.ID) || c.Kind == OfMount
}

// Lasts reports whether a ranked cause needs a person: no wait and no start ends it.
func (c *Cause) Lasts() bool {
	return c.Kind != OfData && (c.Rank <= RankFault || c.Rank == RankAiling)
}

// Next returns the remedy as one advice, which is never empty.
func (c *Cause) Next() hint.Text {
	return hint.Join("; ", c.Remedy...).Or(hint.Plain("remove the cause"))
}

// Err returns a [CauseError], with the remedy as its hint.
func (c *Cause) Err() error { return fail.Hint(CauseError{*c}, c.Next()) }

// A CauseError ends an operation that needs an etcd which does not work.
type CauseError struct{ Cause Cause }

// Error returns the cause with its evidence.
func (e CauseError) Error() string {
	text := e.Cause.Text
	if e.Cause.Output != "" {
		text += " (" + e.Cause.Output + ")"
	}
	if e.Cause.File != "" { // a plan can have copied the setting into a file of its own
		text += ", in " + e.Cause.File
	}
	return text
}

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
