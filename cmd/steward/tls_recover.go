package main

import (
	"cmp"
	"context"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/term"
	"etcd-steward/membership/pki"
	"etcd-steward/membership/pki/cadir"
	"etcd-steward/membership/pki/repair"
)

func tlsRecoverCommand() *cli.Command {
	return &cli.Command{
		Name: "recover", Usage: "replace expired certificates, with or without a quorum",
		Description: `Restart nothing: open connections outlive their certificates, and new ones fail.
Run this command on one member after the other. It replaces the machine's expired certificates, waits for the
quorum once a majority has valid ones, and names the next machine. The exit code is 3 while any is left.

An expired CA is renewed with the same key. Only then are etcd and the API server restarted. The command needs
no store, no API server and no running etcd.

Examples:
   steward tls recover
   steward tls recover --ca etcd-ca --identity ca-identity.txt

With an offline CA:
   steward tls csr                               # on each member
   steward tls recover --sign etcd-requests      # on the CA's machine
   steward tls recover --answers etcd-requests   # on each member`,
		Flags: append(caFlags(), validityFlag(),
			command.TextFlag("sign", "`DIR` of requests to answer; an expired CA is renewed as ca.crt there"),
			command.TextFlag("answers", "`DIR` or file with the answers of an offline CA"),
			command.BoolFlag("no-restart", "renew an expired CA's files, and leave the restarts to a second run"),
			command.BoolFlag("allow-outage", "restart etcd even if another order would keep the quorum"),
			newNamesFlag(), trustSubjectFlag(), command.DryRunFlag()),
		Action: command.Configured(tlsRecover),
	}
}

// recoverPatience bounds the wait for this machine's etcd and for the quorum.
const recoverPatience = 3 * time.Minute

type tlsRecoverAnswer struct {
	replacedFiles
	// Stale are the workloads that still need a restart.
	Stale   []string      `json:"needs_restart,omitempty"`
	Members repair.Survey `json:"members,omitempty"`
	Quorum  bool          `json:"quorum"`
}

func tlsRecover(ctx context.Context, s *command.Session) error {
	if s.IsSet("sign") {
		return signForRecovery(ctx, s)
	}
	r, err := prepareRecovery(ctx, s)
	if err != nil {
		return err
	}
	a := tlsRecoverAnswer{replacedFiles: replacedFiles{r.Changes(), s.Bool("dry-run")}, Stale: staleNames(r)}
	question := "Install these files?"
	restart := len(r.Stale) > 0 && len(r.Due()) == 0 && !s.Bool("no-restart")
	again := "steward tls recover" + command.RepeatFlags(s.Call, "config", "ca", "ca-key", "identity", "answers",
		"allow-new-names", "validity", "etcd")
	if restart {
		if err := r.CheckOrder(ctx, s.Bool("allow-outage"), again); err != nil {
			return err
		}
		question = "Continue, and restart " + strings.Join(a.Stale, " and ") + "?"
		s.Note("The CA has expired, so this command restarts %s.", strings.Join(a.Stale, " and "))
		s.Note("Restarted members reach only each other. Begin with any member that is down.")
	}
	if a.DryRun {
		return s.Answer(a, a.printChanges)
	}
	if len(a.Changes) > 0 || restart {
		if err := a.confirmChanges(ctx, s.Call, question); err != nil {
			return err
		}
	}
	if err := r.Install(ctx); err != nil {
		return err
	}
	a.Members, err = r.Finish(ctx, restart, recoverPatience)
	a.Stale, a.Quorum = staleNames(r), a.Members.Quorum()
	if !r.Listed() {
		s.Note("warning: the member list is from this machine's settings, and may be incomplete")
	}
	if err = cmp.Or(err, s.Answer(a, a.printRecovery)); err != nil {
		return err
	}
	return r.Verdict(a.Members, again)
}

func staleNames(r *repair.Recovery) (all []string) {
	for _, w := range r.Stale {
		all = append(all, w.Name)
	}
	return all
}

func prepareRecovery(ctx context.Context, s *command.Session) (*repair.Recovery, error) {
	validity, err := validity(s.Call)
	misused := rejectFlags(s.Call, "without --answers", "allow-new-names")
	if s.IsSet("answers") {
		misused = rejectFlags(s.Call, "with --answers", "ca", "ca-key", "validity")
	}
	if err = cmp.Or(err, misused); err != nil {
		return nil, err
	}
	s.Note("Restart nothing: open connections outlive their certificates, new ones fail.")
	site, err := openCertificates(s.Call)
	if err != nil {
		return nil, err
	}
	r, err := repair.Recover(ctx, site)
	switch {
	case err != nil:
	case s.IsSet("answers"):
		var answers *repair.Answers
		if answers, err = repair.ReadAnswers([]string{s.String("answers")}); err == nil {
			err = r.TakeAnswers(ctx, answers)
		}
	case len(r.Due()) > 0:
		var ca *pki.Authority
		if ca, err = authority(ctx, s, true); err == nil {
			err = r.Sign(ctx, ca, validity)
		} else if strings.Contains(fail.HintOf(err), "tls init") { // a new CA would not help
			err = fail.Hint(err, "pass --ca DIR, or for an offline CA: steward tls csr"+
				command.RepeatFlags(s.Call, "etcd"))
		}
	}
	if err != nil {
		return nil, err
	}
	return r, r.Check(ctx)
}

func (a tlsRecoverAnswer) printRecovery(p *term.Page) {
	a.printChanges(p)
	if slices.ContainsFunc(a.Changes, func(c repair.Change) bool { return c.Roles == nil }) {
		p.Line("The CA was renewed. Update its other copies from the first file above.")
	}
	if len(a.Members) == 0 {
		return
	}
	t := term.NewTable("member", "host", "certificates", "reads")
	for _, m := range a.Members {
		t.Row(m.Name, m.Host, string(m.State), map[bool]string{true: "yes", false: "no"}[m.Serves])
	}
	p.Line("")
	p.Table(t)
	more := term.Counted(a.Members.Lacking(), "more voter", "more voters")
	switch {
	case a.Members.Lacking() > 0 && a.Quorum:
		p.Line("The quorum depends on old connections. A majority needs %s.", more)
	case a.Members.Lacking() > 0:
		p.Line("No quorum is reachable yet. A majority needs %s.", more)
	case a.Quorum:
		p.Line("A majority has valid certificates, and the cluster has a quorum.")
	}
	if len(a.Stale) > 0 {
		p.Line("Run this command here again later, to restart %s.", strings.Join(a.Stale, " and "))
	} else if len(a.Members.Remaining()) == 0 {
		p.Line("All members are recovered. On every master, finish with: steward tls check")
	}
}

// signForRecovery is `tls issue --csr` for a CA that may have expired.
func signForRecovery(ctx context.Context, s *command.Session) error {
	if err := rejectFlags(s.Call, "with --sign", "answers", "no-restart", "allow-new-names", "allow-outage",
		"trust-subject"); err != nil {
		return err
	}
	b, err := newIssueBatch(ctx, s)
	if err != nil {
		return err
	}
	file, old := filepath.Join(s.String("sign"), "ca.crt"), b.CA
	earlier, _ := probe.ReadCertificates(file)
	if b.CA, err = repair.Renewed(old, earlier); err != nil {
		return err
	}
	if err = b.Requests(s.String("sign")); err == nil && !s.Bool("dry-run") {
		err = cadir.Write(cadir.File{Path: file, Data: pki.EncodeCertificates(b.CA.Certificates()...)})
		if err == nil {
			err = b.Write()
		}
	}
	if err != nil {
		return err
	}
	return s.Answer(map[string]any{
		"certificates": b.Issued, "ca": file, "ca_renewed": b.CA != old, "dry_run": s.Bool("dry-run"),
	}, func(p *term.Page) {
		printIssued(p, b.Issued)
		if s.Bool("dry-run") {
			p.Line("dry run: nothing was written")
			return
		}
		if b.CA != old {
			p.Line("The CA was renewed. Replace its certificate with %s.", file)
		}
		p.Line("on each member: steward tls recover --answers %s", term.ShellWord(s.String("sign")))
	})
}
