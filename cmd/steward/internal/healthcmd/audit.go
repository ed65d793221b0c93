package healthcmd

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/damage"
	"etcd-steward/backup/trust"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
)

// auditMax bounds how many entries are read.
const auditMax = 100_000

type auditOptions struct{ last int }

// Audit returns `steward audit`.
func Audit() *command.Spec {
	o := &auditOptions{last: command.DefaultRows}
	return &command.Spec{
		Name: "audit", Summary: "show who ran which changing command, and with which result",
		Help: `Lists the cluster's audit log, the newest entries first.
Exits with 3 if a listed entry is forged or damaged.`,
		Details: `WHO is the user, or the one who ran sudo, and the host. SIGNED is "yes" only if a key that is pinned
on this machine has signed the entry; anyone who can write to the store could have made the others. A command
is missing if it was killed or could not reach the store.`,
		Examples: []string{"steward audit", "steward audit --last 500 -o wide"},
		Flags:    []*command.Flag{command.Int(&o.last, "last", "show this `NUMBER` of entries").Alias("n")},
		Uses:     command.Store,
		Run:      o.run,
	}
}

func (o *auditOptions) run(ctx context.Context, s *command.Call) error {
	if o.last < 1 || o.last > auditMax {
		return s.Usage("--last %d: want 1 to %d", o.last, auditMax)
	}
	r, err := s.Repository(ctx)
	if err != nil {
		return err
	}
	log, err := coord.ReadAudit(ctx, r.Documents(), o.last)
	if err != nil {
		return err
	}
	if err := s.Answer(log, func(p *term.Page) { auditTable(p, log.Records) }); err != nil {
		return err
	}
	if log.Older > 0 {
		s.Note("%s not shown: --last N", term.Counted(log.Older, "older entry", "older entries"))
	}
	if log.Strange > 0 {
		s.Note("ignored %s in audit/", term.Counted(log.Strange, "foreign object", "foreign objects"))
	}
	if _, exists := r.Identity(); !exists && len(log.Records) == 0 {
		return session.Wanting(hint.F("check --store and --cluster ({steward config show})"),
			"no repository in %s", r.Store())
	}
	if len(log.Records) == 0 {
		s.Note("the audit log in %s is empty", r.Store())
	}
	bad := slices.DeleteFunc(slices.Clone(log.Records), func(r coord.AuditRecord) bool { return r.Problem == "" })
	if len(bad) > 0 && !slices.ContainsFunc(bad, func(r coord.AuditRecord) bool { return !r.Unreadable }) {
		return session.Wanting(damage.UnreadableHint(), "%s unreadable", term.Counted(len(bad), "entry is", "entries are"))
	}
	if len(bad) > 0 {
		return session.Wanting(`a bucket with versions keeps the originals: see "After an attack" in docs/reference/security.md`,
			"%s cannot be believed", term.Counted(len(bad), "entry", "entries"))
	}
	return nil
}

func auditTable(p *term.Page, records []coord.AuditRecord) {
	if len(records) == 0 {
		return
	}
	t := term.NewTable("time", "who", "+as", "~command", "result", "signed", "+signed by", "+>took", "+flags")
	for _, r := range records {
		t.Note(r.Key, r.Problem)
		e := r.Entry
		if e == nil {
			t.Row(term.Time(r.Time), "?", "", "?", "?", signedWord(r))
			continue
		}
		who, flags := e.User, ""
		if e.SudoUser != "" {
			who = e.SudoUser
		}
		if len(e.Flags) > 0 {
			flags = "--" + strings.Join(e.Flags, " --")
		}
		t.Row(term.Time(r.Time), who+"@"+e.Host, e.User,
			strings.Join(append([]string{e.Command}, e.Subjects...), " "), exitWord(e.Exit), signedWord(r),
			r.Signed, term.Age(max(0, e.ID.Time().Sub(e.Started))), flags)
	}
	p.Table(t)
}

func exitWord(exit int) string {
	word, known := map[fail.Code]string{
		fail.OK: "ok", fail.Failed: "failed", fail.Wanting: "problems", fail.Unsafe: "refused",
		fail.Interrupted: "stopped",
	}[fail.Code(exit)]
	if !known {
		return fmt.Sprintf("exit %d", exit)
	}
	return word
}

// signedWord returns the state of an entry's signature. It names a signer whom the entry does not name.
func signedWord(r coord.AuditRecord) string {
	switch {
	case r.Unreadable:
		return "unreadable"
	case r.Problem != "":
		return "BAD"
	case r.Signed.State == trust.Trusted && r.Signed.Host != r.Entry.Host:
		return "by " + r.Signed.Host
	case r.Signed.State == trust.Trusted:
		return "yes"
	case r.Signed.State == trust.Unknown:
		return "unpinned"
	}
	return "no"
}
