package page

import (
	"time"

	"etcd-steward/internal/hint"
)

// A Model is everything that the page shows. Its texts and numbers may be hostile: the page cleans, escapes
// and bounds them.
type Model struct {
	Now           time.Time
	Host, Version string
	// Problem concerns the daemon as a whole; empty if there is none.
	Problem  string
	Clusters []Cluster
	// Fleet is nil unless the page shows all clusters in the store.
	Fleet *Fleet
}

// A Fleet is the state of all clusters in a store.
type Fleet struct {
	Read    time.Time  // zero until the store was read
	Problem string     // of the last attempt; Rows are older then
	Rows    []FleetRow // the worst first
}

// A FleetRow is one cluster of a fleet. Its times are zero if there is no such thing.
type FleetRow struct {
	Name, State, Finding    string
	Level                   Level
	Backup, Recorded, Drill time.Time
	DrillFailed             bool
	Window                  time.Duration
	Bytes                   int64
}

// A Cluster is one etcd cluster and its repository.
type Cluster struct {
	Name     string
	Findings []Finding
	// Backups is nil until the store was read.
	Backups *Backups
	// Survey is nil if the members were not surveyed.
	Survey *Survey
	// Plan is the unfinished plan; nil if there is none.
	Plan         *Plan
	Certificates []Certificate
	// Runs are the last attempts of this daemon's jobs, and what the store shows of others, in any order.
	Runs     []Run
	Schedule Schedule
}

// A Schedule says when the next snapshot is taken.
type Schedule struct {
	Takes bool // this daemon takes snapshots
	// Next is in the past or zero while a snapshot is due.
	Next        time.Time
	PausedUntil time.Time // zero without a pause
}

// A Run is one attempt at a job.
type Run struct {
	Job     string
	Ended   time.Time
	Seconds float64 // 0 if it failed before the work began, or if only the store shows the run
	Outcome Outcome
	Problem string
	Host    string // "" if unknown
	Backup  string // the ID of what the run has stored, if anything
}

// MaxRuns is the most runs of one job that the page shows.
const MaxRuns = 6

// An Outcome is the result of a run, as the page names it.
type Outcome string

// The outcomes of a run.
const (
	RunSucceeded Outcome = "succeeded"
	RunFailed    Outcome = "failed"
	RunSkipped   Outcome = "skipped" // this host is not allowed to do the job
	RunStopped   Outcome = "stopped" // by a pause or a reload
)

// A Level says how urgent something is.
type Level int

// The levels, by urgency.
const (
	Good Level = iota
	Info
	Warning
	Critical
)

// String returns the level as a word, which is also its CSS class.
func (l Level) String() string {
	return [...]string{"good", "info", "warning", "critical"}[min(max(l, Good), Critical)]
}

// A Finding is one problem, with evidence and the next steps.
type Finding struct {
	Level                  Level
	Member, Text, Evidence string
	Since                  time.Time // zero if unknown
	// Next has the next steps. Those that end in a command get a button to copy it.
	Next hint.Text
	// Runbook is the name of an alert; "" if no runbook applies.
	Runbook string
}

// Backups is the content of a repository.
type Backups struct {
	Store string
	Read  time.Time
	Bytes int64
	// Unencrypted is about the newest backup. AfterBreak reports an open break in history.
	Unencrypted, AfterBreak bool
	OnEtcdDisk              bool
	// Newest is the newest restore point of the default history; nil if nothing can be restored.
	Newest    *Point
	Snapshots []Snapshot
	Kept      []Kept
	// Files were imported from directories. The newest is first.
	Files []File
	// Windows are the ranges in which every revision can be restored, Gaps those in which none can.
	Windows, Gaps []Range
	// Verifications and Drills are in order, the newest first.
	Verifications, Drills []Check
	// FailedDrill is a drill whose failure no later one has made up for.
	FailedDrill *Check
	// Standby is nil unless this machine has one that is proven.
	Standby *Standby
}

// A Standby is the database that this machine keeps up to date.
type Standby struct {
	Revision, ProvenRevision int64
	Proven                   time.Time
}

// A Point is a restore point.
type Point struct {
	Revision int64
	At       time.Time // when Revision was last known to be the newest
	Snapshot Snapshot  // that the restore starts from
	// Imported reports that the point is an imported file. At is the file's claim then, or zero.
	Imported bool
}

// A Snapshot is a full snapshot.
type Snapshot struct {
	ID       string
	Timeline string
	Revision int64
	At       time.Time
	Size     int64 // of the database; 0 if unknown
	Damaged  bool
	// Unreadable is set if the store does not return it.
	Unreadable bool
	// Imported is set for an imported file. At is the time of the import then, and FileTime the file's claim.
	Imported bool
	FileTime time.Time
}

// A File is a snapshot file that was imported from a directory.
type File struct {
	Name     string
	Revision int64
	Date     time.Time // zero if unknown
	IsGuess  bool
}

// Kept is a snapshot that a person keeps beyond the retention.
type Kept struct {
	ID, Note string
	Until    time.Time
}

// A Range is a range of revisions, and the time that it covers.
type Range struct {
	First, Last int64
	From, Until time.Time
	Reason      string // of a gap
	Timeline    string // of a window
}

// A Check is a verification or a drill.
type Check struct {
	At         time.Time
	Kind, Host string
	OK         bool
	Problem    string
	Seconds    float64
	// RestoreSeconds is how long it took until a restored etcd answered; 0 if the check started none.
	RestoreSeconds float64
}

// A Survey is the state of the members.
type Survey struct {
	At       time.Time
	Summary  string // "3 voters, 3 up, quorum 2"
	NoQuorum bool
	Empty    bool // nothing was ever written to this etcd
	Members  []Member
}

// A Member is a member of the cluster. One that is not up has only a name and a role.
type Member struct {
	Name, Role, Version string
	Up                  bool
	Size, InUse, Quota  int64
	Lag                 uint64 // committed entries that are not applied yet
}

// A Plan is the progress of a plan.
type Plan struct {
	ID, Title, Phase string
	Changed, Read    time.Time
	Left             time.Duration // estimated; 0 if unknown
	Steps            []Step
}

// A Step is one step of a plan.
type Step struct {
	Party, Text, Error string
	State              StepState
}

// A StepState is the progress of a step, as the page names it.
type StepState string

// The states of a step.
const (
	Waiting StepState = "waiting"
	Running StepState = "running"
	Done    StepState = "done"
	Failed  StepState = "failed"
	Undoing StepState = "undoing"
	Undone  StepState = "undone"
)

// A Certificate is a certificate in use.
type Certificate struct {
	Name, Where string
	Expires     time.Time
	Level       Level
}
