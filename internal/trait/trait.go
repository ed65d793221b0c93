// Package trait says how a kind of finding is treated. The rows are in membership/health/kinds.go. stewardd
// reads them here.
package trait

// A Set is made of the constants below.
type Set uint

const (
	// OfBackups follows from the backups, and not from the members' answers.
	OfBackups Set = 1 << iota
	// OfStandby is known only to the machine that has the standby.
	OfStandby
	// PerHost is about the files of one machine, unless it names a member. Each host sends its own message.
	PerHost
	// Published is about backups, and still stored for `steward fleet`: it needs a master's configuration or
	// disks. A reader of the store finds the others itself, and sooner. A survey's findings are all stored.
	Published
	// Counted has a metric from the start, with 0, so that alerts can tell "none" from "no survey yet".
	Counted
	// WarningAlerts raises EtcdBackupWarning if it is a warning.
	WarningAlerts
	// OwnAlert has a rule of its own. Any other critical finding raises EtcdCriticalFinding.
	OwnAlert
	// Recoverable is repaired or ruled out by `steward recover`, even if its advice names no command. Its
	// alert's runbook names that command too.
	Recoverable
	// CriticalAlert is only a warning at first, but raises a critical alert, and so sends a critical message.
	CriticalAlert
)

// A Row has the traits of a kind.
type Row[K ~string] struct {
	Kind   K
	Traits Set
}

var traits = map[string]Set{}

// Declare records rows while the program is initialized, and returns their kinds in order.
func Declare[K ~string](rows []Row[K]) (all []K) {
	for _, r := range rows {
		traits[string(r.Kind)] = r.Traits
		all = append(all, r.Kind)
	}
	return all
}

// Has reports whether a kind has a trait. An unknown kind has none.
func Has[K ~string](kind K, t Set) bool { return traits[string(kind)]&t != 0 }
