package tlscmd

import (
	"context"
	"crypto/x509"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/operation/certificates"
	"etcd-steward/cmd/internal/operation/plans"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/term"
	"etcd-steward/membership"
	"etcd-steward/membership/pki/rollout"
)

// Kind returns the kind of the plans that enable TLS, or rotate certificates or a CA.
func Kind() plans.Kind { return new(rolloutKind) }

// rolloutKind has the choices that each machine makes for itself. All others are fixed in the plan.
type rolloutKind struct {
	plans.Base
	ca                 certificates.CAOptions
	csrDir             string
	confirmed, ignored []string
}

func (*rolloutKind) Owns(name string) bool { return !rollout.Command(name).IsZero() }

// Flags answer for the clients that a plan does not manage.
func (k *rolloutKind) Flags() ([]*command.Flag, string) {
	return []*command.Flag{
		command.List(&k.confirmed, "confirm",
			"confirm `WHAT` for the other clients of a TLS plan: trust, certificates, rollback"),
		command.List(&k.ignored, "ignore-client", "let a TLS plan lock out the clients at this `IP`"),
	}, "TLS plans"
}

func (*rolloutKind) Party(j *plans.Joined) (string, error) {
	p := j.Plan
	b, err := rollout.BasisOf(p)
	if err != nil {
		return "", err
	}
	party := rollout.PartyOf(j.Machine(), b.ClusterID, b.Members, b.APIServers)
	if len(p.Of(party)) == 0 || party == membership.Operator && p.MadeBy != session.Hostname() {
		return "", fail.Refused(fmt.Errorf("this machine has no part in plan %s", p.ID),
			"run this as root on the machines of "+strings.Join(p.Parties(), ", "))
	}
	return party, nil
}

func (k *rolloutKind) Run(ctx context.Context, j *plans.Joined, party string) error {
	if err := j.ConfirmSteps(ctx, party); err != nil {
		return err
	}
	return k.runPart(ctx, j.Plans, j.Runner, j.Plan, party)
}

func (k *rolloutKind) Rollback(ctx context.Context, j *plans.Joined, party string, lost plans.Lost,
) error {
	part, err := k.joinPart(ctx, j.Session, j.Runner, j.Plan, party)
	if err != nil {
		return err
	}
	defer part.Close()
	return j.Rollback(ctx, party, lost)
}

// newSite returns this machine for a TLS plan, without a signer.
func (k *rolloutKind) newSite(s *session.Session) (*rollout.Site, error) {
	site := &rollout.Site{Control: control.New(s.Machine()), Daemon: config.DaemonClusters, Say: s.Note}
	for _, text := range k.ignored {
		addr, err := netip.ParseAddr(text)
		if err != nil {
			return nil, s.Usage("--ignore-client %s: want an IP address", text)
		}
		site.Ignored = append(site.Ignored, addr.Unmap())
	}
	for _, text := range k.confirmed {
		if rollout.Statement(text).Question() == "" {
			return nil, s.Usage("--confirm %s: want trust, certificates or rollback", text)
		}
	}
	site.Confirm = func(ctx context.Context, st rollout.Statement) (bool, error) {
		if given := slices.Contains(k.confirmed, string(st)); given || !s.Interactive() {
			return given, nil
		}
		return session.Typed(ctx, s, func() (bool, error) {
			return term.Confirm(s.Stdin, s.Stderr, st.Question())
		})
	}
	var err error
	site.Access, err = s.Access()
	return site, err
}

// joinPart gives a runner the actions of a TLS plan. The caller closes the part.
func (k *rolloutKind) joinPart(ctx context.Context, s *session.Session, r *plan.Runner, p *plan.Plan,
	party string,
) (*rollout.Part, error) {
	if err := plans.InferEtcd(s, p); err != nil {
		return nil, err
	}
	site, err := k.newSite(s)
	if err != nil {
		return nil, err
	}
	site.Sign = func(ctx context.Context, b *rollout.Basis, requests []rollout.SigningRequest,
	) ([][]*x509.Certificate, error) {
		if k.csrDir != "" {
			return rollout.SignElsewhere(k.csrDir, s.Note)(ctx, b, requests)
		}
		ca, err := k.ca.Load(ctx, s, true)
		if err != nil {
			return nil, err
		}
		return rollout.SignWith(ca)(ctx, b, requests)
	}
	r.Invitation = func(p *plan.Plan, _ string) string { return joinHint(p).String() }
	return site.Join(ctx, r, p, party)
}

// rolloutResult is the answer of a TLS plan that is done.
type rolloutResult struct {
	*plan.Status
	Canary rollout.CanaryCount `json:"canary"`
}

// runPart executes a party of a TLS plan, and reports the canary's count of all machines.
func (k *rolloutKind) runPart(ctx context.Context, all *plans.Plans, r *plan.Runner, p *plan.Plan,
	party string,
) error {
	part, err := k.joinPart(ctx, all.Session, r, p, party)
	if err != nil {
		return err
	}
	err = part.Run(ctx)
	part.Close()
	if err != nil && ctx.Err() != nil {
		all.Note("the plan stays open: repeat this command, or run: %s", hint.F("{steward plan rollback %s}", p.ID))
	}
	if err != nil {
		return err
	}
	status, err := all.Store.Status(ctx, p.ID)
	if err != nil {
		return err
	}
	count := rollout.CanaryTotal(status)
	if err := all.Answer(rolloutResult{status, count}, func(page *term.Page) {
		page.Fields("plan", p.ID, "done", p.Title, "took", term.Age(status.Changed.Sub(p.Made)),
			"canary", fmt.Sprintf("%s, %d failed, slowest %v", term.Counted(count.Writes, "write", "writes"),
				count.Failed, time.Duration(count.SlowestMillis)*time.Millisecond),
			"next", hint.F("on each master, store the new files: {steward backup kit}").String())
		if variables := part.EtcdctlVariables(); len(variables) > 0 {
			page.Line("")
			page.Line("On this machine, etcdctl now needs:")
			for _, variable := range variables {
				page.Line("  export %s", term.ShellWord(variable))
			}
			// As a comment, the sentence can be pasted into a shell with the lines above.
			page.Line("  # Cron jobs and scripts that call etcdctl need these too, or they hang.")
		}
		printInstallerTask(page, all.Machine().MissingInstallerKey())
	}); err != nil || count.Failed == 0 {
		return err
	}
	return fail.New(fail.Wanting, session.Answered(fmt.Errorf("the plan is done, but %s of the canary failed",
		term.Counted(count.Failed, "write", "writes"))), hint.F("{steward health}"))
}

// joinHint returns the command with which a machine joins a plan.
func joinHint(p *plan.Plan) hint.Text {
	return hint.F("{%s %s}", rollout.Command(p.Kind), p.ID)
}
