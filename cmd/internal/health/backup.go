package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"etcd-steward/backup/repo/object"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/internal/hint"
)

// Backup is what is known of the cluster's backups.
type Backup struct {
	// Configured reports that a store is configured. Without one, all other fields are empty.
	Configured bool
	Store      string
	Err        error // why the store or its repository cannot be read
	Hint       hint.Text
	// Outage is nil unless the store fails this machine's stewardd.
	Outage *Outage
	// Read is when the store was read for the fields below; zero: just now, or never if Err is set.
	Read time.Time

	Newest         time.Time // when the newest good backup began; zero: there is none
	NewestID       string
	NewestRevision int64
	MaxAge         time.Duration // 0: 12 h
	First          time.Time     // when the oldest backup began
	// Unreadable is why the store does not return a backup that is newer than Newest; "": there is none.
	Unreadable string
	// Newer is the refusal of a later release's document that stops backups, or a restore of the newest
	// point. NewerForPrunes is that of one which only stops prunes.
	Newer, NewerForPrunes error
	// Ahead is the date of a backup that lies in the future, and AheadHost its maker; zero: there is none.
	// OnlyAhead reports that no other backup tells how fresh the store is.
	Ahead     time.Time
	AheadHost string
	OnlyAhead bool
	// Breaks describe the breaks in history that nobody has settled, each with both histories.
	// Stray is the host of an etcd that is a break while the earlier history goes on.
	Breaks []string
	Stray  string
	// Forked says that the history before a break ends with a minority of the members after it.
	Forked bool
	// ForcedIDs are the members that have run as a cluster of their own, in hex.
	ForcedIDs []string
	// ClaimedByOther reports that the repository may be another cluster's, and that none of its backups is
	// usable.
	ClaimedByOther bool
	// Restored reports that the running cluster which is a break has begun with a snapshot.
	Restored bool
	// IsMisdated reports that the date at which this machine's member began empty is no sign of a break.
	IsMisdated bool
	// Unchecked is why the history could not be compared with an earlier one; "": it was, or there is none.
	Unchecked string
	// Lost is the evidence that backups have vanished from the store; "": none have, or that was accepted.
	Lost string
	// Drop is a recent deletion of most keys; nil: none is known.
	Drop *KeyDrop
	// UntrustedKey is nil unless this machine signs backups that only it trusts.
	UntrustedKey *UntrustedKey
	// Refusal is why a restore without further flags would not use some backups; nil: it would.
	Refusal *Refusal
	// Unpruned is why retention is not applied, and UnprunedNext the remedy; empty: it is applied.
	Unpruned     string
	UnprunedNext hint.Text

	// Recording reports that a change log is kept. Every change until Through is in the store.
	Recording       bool
	Through         time.Time
	ThroughRevision int64
	Lag             time.Duration // how far that may be behind; 0: 5 min
	Gaps            []Gap         // newest first
	// Recorder is the state of this machine's stewardd; nil: none runs, or it keeps no change log.
	Recorder *Recorder
	// Spooled describes the changes that this machine's stopped stewardd has not uploaded; "": none.
	Spooled string

	// Verified is the newest verification of any backup; zero: there was none.
	Verified   time.Time
	VerifiedOK bool
	VerifiedID string
	// Untrusted reports that some verifications do not count because of who signed them.
	Untrusted        bool
	VerifiedRevision int64
	VerifyProblem    string
	VerifiedMaxAge   time.Duration // 0: 2 days
	// NewerIntact reports that a backup after VerifiedID has passed an earlier verification.
	NewerIntact bool
	// Damaged are the backups that are known to be bad, and DamagedLog the ranges of the change log on the
	// newest backup's timeline. The newest come first.
	Damaged    []DamagedBackup
	DamagedLog []DamagedRange

	// PausedUntil is when the pause of scheduled jobs ends, and PausedWhy its host and reason; zero: none.
	PausedUntil time.Time
	PausedWhy   string
	Rehearsal   Rehearsal

	// Unpinned reports that this master was set up with a roster, and that the marks of any key still count.
	Unpinned bool

	// WithoutKit is this machine's host name if it is a master, and has no node kit in the store.
	WithoutKit string
	// WithoutDaemon is this machine's host name if its stewardd should run, and does not.
	WithoutDaemon string
	// CAKeys are the files that this master's kit omits, although nobody has chosen that.
	CAKeys []string
	// Unverified describes the revocations that nobody has confirmed or dismissed.
	Unverified []string
	// Revoked are the hosts that have no key left.
	Revoked []string
	// ExampleKeys are the fields of the configuration that have a key of an example.
	ExampleKeys []string
	// Unprotected are the machine's other etcds that no configured cluster backs up.
	Unprotected []string
	// SharedWith is etcd's data directory if the only store is on the same file system.
	SharedWith string

	// Members are the names of the members in the newest backup. Those of a view take precedence.
	Members []string
	// Daemons are those that have reported to the store, and Kits the hosts that have a node kit there.
	Daemons []Daemon
	Kits    []string
	// KitVersions are those kits.
	KitVersions []object.KitName

	// Upkeep has the repository's open plan, and what its daemons prune by and send.
	Upkeep UpkeepFacts
	// Credentials are those of the configured stores.
	Credentials config.CredentialFacts
}

// A Refusal names an object that a restore would not use because of its signature.
type Refusal struct {
	Cause    RefusalCause
	Evidence string
}

// A RefusalCause is what a signature lacks.
type RefusalCause int

// The causes. All but OlderUnsigned are about the newest restore point.
const (
	Unsigned    RefusalCause = iota
	KeyExcluded              // other keys are pinned, so a restore passes over it
	KeyUnknown               // no keys are pinned here, so a restore asks for this one
	OlderUnsigned
)

// backupJudge judges what can be restored. No other code does: every command, page, metric and message shows
// its findings.
type backupJudge struct {
	*judge
	Backup
}

func (b backupJudge) judgeAll() {
	b.judgeExampleKeys()
	b.judgeCredentials()
	if !b.Configured {
		b.add(Info, "backup-not-configured", 0, draft{
			Text: "no store is configured: the state of the backups is unknown",
			Next: hint.F("on a running master: {steward setup}; elsewhere, pass the recovery card with --config FILE; or once: {steward health --store s3://BUCKET/PREFIX}"),
		})
		return
	}
	isUnread := b.Err != nil && b.Read.IsZero()
	b.MaxAge, b.Lag = cmp.Or(max(b.MaxAge, 0), 12*time.Hour), cmp.Or(max(b.Lag, 0), 5*time.Minute)
	b.VerifiedMaxAge, b.Read = cmp.Or(max(b.VerifiedMaxAge, 0), 48*time.Hour), cmp.Or(b.Read, b.Now)
	b.judgeStore()
	b.judgeRecorder()
	b.judgeSpool()
	if isUnread {
		return
	}
	for _, f := range []func(){
		b.judgeBreaks, b.judgeAge, b.judgeRefusal, b.judgeLag, b.judgeGaps, b.judgeSnapshots, b.judgeLog,
		b.judgeVerificationAge, b.judgeUpkeep, b.judgeRehearsal, b.judgeDaemons, b.judgeKits, b.judgeMaster,
		b.judgeLoss, b.judgeDrop, b.judgeOwnKey, b.judgeRevocations, b.judgePlan, b.judgeSettings,
	} {
		f()
	}
}

// judgeBreaks leaves stewardd ready: both histories can be restored.
func (b backupJudge) judgeBreaks() {
	if b.Unchecked != "" {
		b.add(Warning, "history-unchecked", 0, draft{
			Text: "etcd's history may have a break: data may be lost", Evidence: b.Unchecked,
			Next: hint.F("if data are missing, get them back from a backup or a copy; if etcd has the right data: {steward backup create --adopt}"),
		})
	}
	if len(b.Breaks) == 0 {
		return
	}
	f := draft{
		Text: "etcd's history has a break: data may be lost", Evidence: strings.Join(b.Breaks, "; "),
		Next: hint.F("to get the earlier data back: {steward restore plan}; to accept the new history: {steward backup create --adopt}"),
	}
	if b.View != nil && b.agreed.Quorum && len(b.agreed.Members) > 1 &&
		slices.ContainsFunc(b.found, func(f Finding) bool { return f.Kind == "cluster-differs" }) {
		f.Next = hint.F("the etcd of another cluster may have caused it; fix that before any restore, then: {steward health}")
	}
	// A restore would take writes from a cluster that works.
	switch {
	case b.Forked:
		f.Text = "a member has run as a cluster of its own, and was backed up before the break"
		f.Next = hint.F("stop that member's etcd for good; if the cluster after the break is right, on one of its masters: {steward backup create --adopt}")
	case b.Stray == "":
	case b.Restored || b.Owner != nil || b.View != nil && !b.agreed.Quorum:
		// For some minutes, a cluster that was stopped for a restore looks like one that still runs.
		f.Text = "the etcd that " + b.Stray + " reaches has another history than the cluster that was backed up"
		f.Next = hint.F("if it was restored on purpose: {steward backup create --adopt}; if the earlier cluster still runs, on one of its masters: {steward health}")
		if b.Owner != nil && b.Owner.Controller != nil { // k0s begins a new cluster if it finds no data
			f.Next = hint.F("on %s: {steward recover}; only if that etcd was restored on purpose: {steward backup create --adopt}", b.Stray)
		}
	default:
		f.Text = "the etcd on " + b.Stray + " has another history than the cluster that is backed up"
		f.Next = hint.F("stop that etcd; to replace its member, follow the advice on a master of the cluster that is backed up: {steward health}")
	}
	b.add(Critical, HistoryBreak, 0, f)
}

func (b backupJudge) judgeAge() {
	switch age := b.Now.Sub(b.Newest); {
	case b.Newest.IsZero() && b.Unreadable != "": // judgeSnapshots names the cause
	case b.Newest.IsZero():
		next := hint.F("{steward backup create}")
		if b.ClaimedByOther {
			next = hint.F("%s; if that is refused, and this cluster replaces the earlier one: {steward backup create --adopt}", next)
		}
		if len(b.Copies) > 0 { // a new backup would begin another repository, which the copy cannot fill
			next = hint.F("if the store was emptied, first: {steward backup copy --store %s --to first}; %s",
				b.Copies[0].Name, next)
		}
		b.add(Critical, BackupMissing, 0, draft{
			Text: "there is no backup to restore from", Evidence: b.Store, Next: next,
			NotReady: "no backup yet",
		})
	case age > b.MaxAge:
		severity := Warning
		if age > 4*b.MaxAge {
			severity = Critical
		}
		b.add(severity, BackupStale, 0, draft{
			Text: "the newest backup is " + span(age) + " old",
			Evidence: fmt.Sprintf("%s at revision %d; at most %s is expected", b.NewestID, b.NewestRevision,
				span(b.MaxAge)),
			Next:     hint.F("{steward backup create}; find out on the masters why stewardd takes none: {journalctl -u stewardd}"),
			NotReady: fmt.Sprintf("the newest backup is %s old (limit %s)", age.Round(time.Second), b.MaxAge),
		})
	}
	if ahead := b.Ahead.Sub(b.Now); ahead > 0 {
		f := draft{
			Text:     "the newest backup is dated in the future",
			Evidence: fmt.Sprintf("%s ahead, by the clock of %s", span(ahead), b.AheadHost),
			Next:     hint.F("check the clocks there and here: {timedatectl}"),
		}
		if b.OnlyAhead {
			f.NotReady = fmt.Sprintf("the newest backup is dated %s ahead: check the clocks of this host and of %s",
				ahead.Round(time.Second), b.AheadHost)
		}
		b.add(Warning, "clock", 0, f)
	}
}

// judgeRefusal leaves stewardd ready: with a flag, these backups can be restored.
func (b backupJudge) judgeRefusal() {
	if b.Refusal == nil {
		return
	}
	severity, f := Warning, draft{Evidence: b.Refusal.Evidence, Next: hint.F("{steward backup trust adopt}")}
	switch b.Refusal.Cause {
	case Unsigned:
		f.Text = "a restore would refuse the newest restore point: it is not signed"
		f.Next = hint.F("{steward backup create}; for what an older release has stored: %s", f.Next)
	case KeyExcluded:
		f.Text = "no trusted host has signed the newest backup: a restore would not use it"
		f.Next = hint.F("if the key is a master's, pin it; compare: {steward backup trust list}")
	case KeyUnknown: // this says nothing about the machine that will restore
		severity, f.Text = Info, "a restore on this machine needs --trust: it does not know the backup's key"
		f.Next = hint.F("add the masters' keys to trust.hosts; each master prints its own: {steward config show}")
	case OlderUnsigned:
		severity, f.Text = Info, "a restore would refuse older backups: they are not signed"
	}
	b.add(severity, "signature", 0, f)
}

func (b backupJudge) judgeUpkeep() {
	if b.Unpruned != "" {
		b.add(Warning, "retention", 0, draft{
			Text: "retention is not applied: the store grows without limit", Evidence: b.Unpruned,
			Next: b.UnprunedNext,
		})
	}
	if b.PausedUntil.After(b.Now) {
		b.add(Info, "paused", 0, draft{
			Text:     "scheduled jobs are paused for another " + span(b.PausedUntil.Sub(b.Now)),
			Evidence: b.PausedWhy, Next: hint.F("{steward pause --end}"),
		})
	}
}
