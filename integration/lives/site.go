package lives

import "time"

// A Site is an installation. Its methods judge nothing, and end the test if the site itself fails.
type Site interface {
	Etcd
	Disks
	Store
	Daemons
	Commands
	// Wait lets the daemons work.
	Wait(time.Duration)
	// Age makes all that has happened older. No daemon runs meanwhile.
	Age(time.Duration)
}

// Etcd is what clients do to the running cluster.
type Etcd interface {
	// Put grants the lease first, unless it is 0.
	Put(key, value string, lease int64)
	Delete(key string)
	Revoke(lease int64)
	SetUser(name string, exists bool)
	Compact(revision int64)
	// Read returns the keys of a revision, 0 for the newest, and the present users.
	Read(revision int64) (s State, held bool)
	// Save writes a snapshot, and returns the path of the file.
	Save() string
}

// Disks are the data directories of all members. They change only between Halt and Boot.
type Disks interface {
	Halt()
	Boot()
	CopyDisks(name string)
	// UseDisks consumes a copy, or Restored.
	UseDisks(name string)
	Wipe()
	Etcdutl(file string, bump int64, newToken bool)
	// EditDatabase passes the file of a single member, with all that it had at the last Save.
	EditDatabase(edit func(path string) error)
}

// Restored names the disks that the last restore on Master or Laptop has made.
const Restored = "restored"

// Store is what happens to the first store.
type Store interface {
	// Objects returns all keys, the oldest first.
	Objects() []string
	Lose(key string)
	Damage(key string)
	SetOutage(bool)
	// Unmount leaves an empty store. Remount brings back the content of the last Unmount.
	Unmount()
	Remount()
}

// Daemons are those of the masters, which are numbered from 0.
type Daemons interface {
	Start(master int)
	Stop(master int, kill bool)
	LoseState(master int, withKey bool)
	// Pin adds all keys of the masters to every configuration and to the recovery card.
	Pin()
	// Reload also makes the daemons read the store, which they otherwise do every five minutes.
	Reload()
	// Recorded reports whether a daemon claims that a revision, which it saw after a time, can be restored.
	Recorded(revision int64, after time.Time) bool
	// Spooled reports whether the changes up to a revision wait on the disk of the first master.
	Spooled(revision int64) bool
}

// Commands are what people type.
type Commands interface {
	// Type runs steward on the first master.
	Type(args ...string) Outcome
	// Rekey fills a new store for a new recipient, and Move continues there.
	Rekey() Outcome
	Move() Outcome
	Fetch(Request) Outcome
	// Windows returns the revisions that a listing offers.
	Windows() []Window
	// Alarms verifies the backups, and returns all that is not green afterwards.
	Alarms() []Alarm
}

// A Way is a command that chooses a restore point.
type Way string

// The ways. Get returns no leases and users, and Show only a timeline.
const (
	Restore Way = "restore data-dir"
	Export  Way = "backup export"
	Get     Way = "keys get"
	Show    Way = "backup show"
)

// A Machine is where a command runs.
type Machine string

// Laptop and Spare have only the recovery card and the identity. Spare leaves no trace in the store.
const (
	Master Machine = "m0"
	Laptop Machine = "laptop"
	Spare  Machine = "spare"
)

// A Point is a restore point. The zero value is the default.
type Point struct {
	Timeline string
	Revision int64
}

// A Request asks for the data of a point, or of a time.
type Request struct {
	Way Way
	On  Machine
	Point
	Time     time.Time
	FromCopy bool
}

// An Outcome is how a command has ended.
type Outcome struct {
	Exit int
	Said string
	// Fetch also returns the point that the command names, the revision of its snapshot, and the data.
	Point
	Snapshot int64
	Data     State
	Members  int // of a restored cluster
}

// These are steward's exit codes for damage, and where a person must decide.
const (
	exitWanting = 3
	exitRefused = 4
)

// A Window is a range of restore points.
type Window struct {
	Timeline string
	From, To int64
}

// An Alarm is a warning, a critical finding, a failed verification, or a daemon that is not ready.
type Alarm struct {
	Kind, Severity, Text, Evidence, Next string
	Commands                             []string
}

// A Copied site has a second store.
type Copied interface {
	// MoveCopy configures an empty location for it.
	MoveCopy()
}
