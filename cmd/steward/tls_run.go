package main

import (
	"context"
	"crypto/x509"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/urfave/cli/v2"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/setup"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/term"
	"etcd-steward/membership"
	tlsact "etcd-steward/membership/pki/act"
	"etcd-steward/membership/pki/rollout"
)

// clientFlags answer for the clients that a TLS plan does not manage.
func clientFlags() []cli.Flag {
	return []cli.Flag{
		command.ListFlag("confirm",
			"confirm `WHAT` for the other clients of a TLS plan: trust, certificates, rollback"),
		command.ListFlag("ignore-client", "let a TLS plan lock out the clients at this `IP` address"),
	}
}

// rolloutSite returns this machine for a TLS plan, without a signer.
func rolloutSite(s *command.Session) (*tlsact.Site, error) {
	site := &tlsact.Site{Control: setup.NewControl(host.Detect("/")), Say: s.Note}
	for _, text := range s.Words("ignore-client") {
		addr, err := netip.ParseAddr(text)
		if err != nil {
			return nil, s.Usage("--ignore-client %s: want an IP address", text)
		}
		site.Ignored = append(site.Ignored, addr.Unmap())
	}
	for _, text := range s.Words("confirm") {
		if tlsact.Statement(text).Question() == "" {
			return nil, s.Usage("--confirm %s: want trust, certificates or rollback", text)
		}
	}
	site.Confirm = func(ctx context.Context, st tlsact.Statement) (bool, error) {
		if given := slices.Contains(s.Words("confirm"), string(st)); given || !s.Interactive() {
			return given, nil
		}
		return command.Typed(ctx, s.Call, func() (bool, error) {
			return term.Confirm(s.Stdin, s.Stderr,
				st.Question())
		})
	}
	var err error
	site.Access, err = s.Access()
	return site, err
}

// joinRolloutParty gives a runner the actions of a TLS plan. The caller closes the part.
func joinRolloutParty(ctx context.Context, s *command.Session, r *plan.Runner, p *plan.Plan, party string,
) (*tlsact.Part, error) {
	if err := inferEtcdOf(s, p); err != nil {
		return nil, err
	}
	site, err := rolloutSite(s)
	if err != nil {
		return nil, err
	}
	site.Sign = func(ctx context.Context, b *rollout.Basis, requests []tlsact.Request,
	) ([][]*x509.Certificate, error) {
		if dir := s.String("csr-dir"); dir != "" {
			return tlsact.SignElsewhere(dir, s.Note)(ctx, b, requests)
		}
		ca, err := authority(ctx, s, true)
		if err != nil {
			return nil, err
		}
		return tlsact.SignWith(ca)(ctx, b, requests)
	}
	r.Invitation = joinCommand
	return site.Join(ctx, r, p, party)
}

// inferEtcdOf chooses the etcd of a plan's cluster on a machine that has several.
func inferEtcdOf(s *command.Session, p *plan.Plan) (err error) {
	m := host.Detect("/")
	for i := 0; i < len(m.Etcds) && len(m.Etcds) > 1 && !s.IsSet("etcd"); i++ {
		if id, _ := m.Whose(&m.Etcds[i]); membership.ID(id.Cluster).String() == p.Cluster {
			s.Inferred = map[string]string{"etcd": m.Etcds[i].Name, "cluster": s.ClusterName()}
			s.Config, err = s.ResolveConfig()
		}
	}
	return err
}

// rolloutResult is the answer of a TLS plan that is done.
type rolloutResult struct {
	*plan.Status
	Canary tlsact.Count `json:"canary"`
}

// runRollout executes a party of a TLS plan, and reports the canary's count of all machines.
func runRollout(ctx context.Context, all *plans, r *plan.Runner, p *plan.Plan, party string) error {
	part, err := joinRolloutParty(ctx, all.Session, r, p, party)
	if err != nil {
		return err
	}
	err = part.Run(ctx)
	part.Close()
	if err != nil && ctx.Err() != nil {
		all.Note("the plan stays open: repeat this command, or run: steward plan rollback %s", p.ID)
	}
	if err != nil {
		return err
	}
	status, err := all.store.Status(ctx, p.ID)
	if err != nil {
		return err
	}
	count := tlsact.Canary(status)
	if err := all.Answer(rolloutResult{status, count}, func(page *term.Page) {
		page.Fields("plan", p.ID, "done", p.Title, "took", term.Age(status.Changed.Sub(p.Made)),
			"canary", fmt.Sprintf("%s, %d failed, slowest %v", term.Counted(count.Writes, "write", "writes"),
				count.Failed, time.Duration(count.SlowestMillis)*time.Millisecond),
			"next", "on each master, store the new files: steward backup kit")
	}); err != nil || count.Failed == 0 {
		return err
	}
	return fail.New(fail.Wanting, command.Answered(fmt.Errorf("the plan is done, but %s of the canary failed",
		term.Counted(count.Failed, "write", "writes"))), "steward health")
}
