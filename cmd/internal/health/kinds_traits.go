package health

// A Trait is made of the constants below.
type Trait uint

const (
	// TraitOfBackups follows from the backups, and not from the members' answers.
	TraitOfBackups Trait = 1 << iota
	// TraitOfStandby is known only to the machine that has the standby.
	TraitOfStandby
	// TraitPerHost is about the files of one machine, unless it names a member.
	// Each host sends its own message.
	TraitPerHost
	// TraitPublished is about backups, and still stored for `steward fleet`: it needs a master's
	// configuration or disks. A reader of the store finds the others itself, and sooner. A survey's findings
	// are all stored.
	TraitPublished
	// TraitCounted has a metric from the start, with 0, so that alerts can tell "none" from "no survey yet".
	TraitCounted
	// TraitWarningAlerts raises EtcdBackupWarning if it is a warning.
	TraitWarningAlerts
	// TraitOwnAlert has a rule of its own. Any other critical finding raises EtcdCriticalFinding.
	TraitOwnAlert
	// TraitRecoverable is repaired or ruled out by `steward recover`, even if its advice names no command.
	// Its alert's runbook names that command too.
	TraitRecoverable
	// TraitCriticalAlert is only a warning at first, but raises a critical alert, and so sends a critical
	// message.
	TraitCriticalAlert
)

// A kindRow has the traits of a kind.
type kindRow struct {
	Kind   Kind
	Traits Trait
}

var traitsByKind = map[Kind]Trait{}

// declareKinds records rows while the program is initialized, and returns their kinds in order.
func declareKinds(rows []kindRow) (all []Kind) {
	for _, r := range rows {
		traitsByKind[r.Kind] = r.Traits
		all = append(all, r.Kind)
	}
	return all
}

// HasTrait reports whether a kind has a trait. An unknown kind has none.
func HasTrait(kind Kind, t Trait) bool { return traitsByKind[kind]&t != 0 }
