package enroll

import (
	"fmt"
	"slices"
	"strings"

	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
	"etcd-steward/cmd/internal/setup"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
)

// printOnTerminal begins with the card, which can fill a screen, so that the join code stays in view. The
// card and the list of things to keep are news only with a new code.
func (u *setupRun) printOnTerminal(p *term.Page) {
	r := u.result
	p.Line("")
	if r.Code != "" || r.Changed && p.Wide {
		p.Verbatim(r.Card)
		p.Line("")
	}
	// A run without a task is how a person asks for the whole state, and for the command that joins.
	isQuery := !r.Changed && !u.options.Join && !u.options.Pin && u.options.Heal == nil
	if r.Code != "" || p.Wide || isQuery || u.service.Pending {
		u.printProtection(p)
		u.printThingsToKeep(p)
		return
	}
	u.printVerdict(p)
	p.Fields(slices.Concat(r.backupField(), u.healingField())...)
	for _, s := range r.Secondaries {
		s.print(p)
	}
	if r.Retention.Problem != "" {
		r.Retention.print(p)
	}
	r.printUnpinned(p)
	u.printReminders(p)
}

// healingField is empty if healing is off, unless this run has turned it off.
func (u *setupRun) healingField() []string {
	switch heal := u.answers.Heal; {
	case heal == nil, !*heal && u.options.Heal == nil:
		return nil
	case *heal:
		return []string{"Healing", "on: this master rejoins by itself if it loses its data"}
	}
	return []string{"Healing", "off"}
}

// printReminders is printThingsToKeep for a person who has seen that list on the first master.
func (u *setupRun) printReminders(p *term.Page) {
	r := u.result
	if r.Identity != "" {
		p.Line("Move the identity %s off this master.", r.Identity)
	}
	if r.Changed && !u.options.Join || r.leavesOut {
		p.Line("Save the recovery card again: %s", hint.F("{steward setup --card} > recovery-card.txt"))
	}
	if r.leavesOut {
		p.Line("The files that the card lists at its top are NOT IN THE BACKUPS.")
	}
}

// printInPipe ends with the card. A script that cuts it from its first line on must not get the join code.
func (u *setupRun) printInPipe(p *term.Page) {
	u.printProtection(p)
	u.printThingsToKeep(p)
	if u.result.Changed {
		p.Line("")
		p.Verbatim(u.result.Card)
	}
}

func (u *setupRun) printVerdict(p *term.Page) {
	switch r := u.result; {
	case u.unprotected != nil:
		p.Line("NOT PROVEN: a restore from %s may not use this etcd's backups", r.Store)
	case r.Changed:
		p.Line("changed: cluster %s is backed up to %s", r.Cluster, r.Store)
	default:
		p.Line("unchanged: cluster %s is backed up to %s", r.Cluster, r.Store)
	}
}

func (r Result) backupField() []string {
	return []string{"Backup", fmt.Sprintf("%s, revision %d, %s", r.Backup, r.Revision, r.confirmation)}
}

// printProtection says what is protected now, and what is not yet.
func (u *setupRun) printProtection(p *term.Page) {
	r, cl := u.result, &u.Config.Clusters[0]
	u.printVerdict(p)
	readers, changes := strings.Join(r.Recipients, ", "), "not recorded"
	if readers == "" {
		readers = "everybody with access to the store (not encrypted)"
	}
	if cl.Records() {
		changes = fmt.Sprintf("stored within %v; any moment of the last %v can be restored", cl.Changes.Flush,
			cl.Retention.AnyMoment)
	}
	p.Fields(slices.Concat(r.backupField(), []string{
		"Snapshots", cl.Snapshot.Schedule + " (" + cl.Snapshot.Timezone + ")",
		"Changes", changes, "Readable by", readers,
	}, pinFields("Masters", r.hosts.Masters), pinFields("Janitor", r.hosts.Janitors),
		pinFields("Earlier keys", r.hosts.Earlier))...)
	for _, s := range r.Secondaries {
		s.print(p)
	}
	r.Retention.print(p)
	if r.Code != "" {
		r.printEarlierHosts(p)
	}
	r.printUnpinned(p)
}

func (r Result) printUnpinned(p *term.Page) {
	if !r.Pinned {
		p.Line("")
		p.Line("Until keys are pinned, whoever can write to the store can forge verifications.")
		p.Line("When all masters have joined, run on each: %s", hint.F("{steward setup --pin}"))
	}
}

func pinFields(label string, pins []trust.Pin) []string {
	var lines []string
	for _, pin := range pins {
		lines = append(lines, pin.String())
	}
	return term.RepeatedFields(label, lines)
}

// printEarlierHosts says who needs a new code, and that it takes nobody's trust away.
func (r Result) printEarlierHosts(p *term.Page) {
	for _, janitor := range r.hosts.Janitors {
		p.Line("")
		p.Line("The janitor trusts no new master until it joins again. On %s, run:", janitor.Host)
		p.Line("  %s", hint.F("{steward setup --join --janitor}").Elsewhere())
	}
	if len(r.Masters) > 1 {
		p.Line("")
		p.Line("All keys above stay trusted. Revoke those of lost machines (docs/start/hardening.md):")
		p.Line("  %s", hint.F("{steward backup trust revoke HOST KEY}").Elsewhere())
	}
}

// printThingsToKeep must fit a screen of 80 by 24, so it has no list that grows with the cluster.
func (u *setupRun) printThingsToKeep(p *term.Page) {
	r := u.result
	p.Line("")
	p.Line("You must keep these, away from the masters:")
	if r.Identity != "" {
		p.Line("- The identity. Move %s off this master now.", r.Identity)
	} else if len(r.Recipients) > 0 {
		p.Line("- The identity, which is the secret key that decrypts the backups.")
	}
	if len(r.Recipients) > 0 {
		p.Line("  Without it no backup can be restored. Keep two copies, neither in the store.")
	}
	p.Line("- The recovery card. To save it: %s", hint.F("{steward setup --card} > recovery-card.txt"))
	if r.leavesOut {
		p.Line("- The files that the card lists at its top. They are NOT IN THE BACKUPS.")
	}
	if store.AbilitiesOfURL(r.Store).Settings == store.S3Block {
		p.Line("- S3 keys that can read the backups, or a way to issue them.")
	}
	if l := u.answers.Azure; l != nil {
		p.Line("- For the store: %s.", setup.AzureSecret(l.Azure))
	}
	switch {
	case r.Code != "":
		p.Line("- The join code. It is secret, stored nowhere, and shown only this once.")
		p.Line("")
		p.Line("On each of the other masters, run as root:")
		u.printJoin(p)
		p.Line("Join code: %s", r.Code)
		return
	case u.options.Join:
		p.Line("- The join code. Every new or replaced master needs it.")
	default: // an interrupted run may have stored its roster without printing the code
		p.Line("- The join code. If you have lost it, replace it: %s", hint.F("{steward setup --new-code}"))
	}
	p.Line("")
	p.Line("To add a master, run there as root:")
	u.printJoin(p)
}

// printJoin names etcd's user beside the command, since the password's file is not on the other masters.
func (u *setupRun) printJoin(p *term.Page) {
	p.Line("  %s", u.result.Join)
	if user := u.answers.Username; user != "" {
		p.Line("etcd wants a password, so add: --user %s --password-file FILE", user)
	}
}
