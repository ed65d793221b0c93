package verify

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/wait"
	"etcd-steward/restore/install"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/api"
	"etcd-steward/restore/kube/converge"
	"etcd-steward/restore/kube/vitals"
)

// Options say what is verified.
type Options struct {
	Client  *api.Client
	Backup  *kube.Reader
	Scratch string // the directory for temporary files
	Restore Restore
	Etcd    EtcdReader // nil if etcd cannot be reached
	// APIServers are the Addresses of ServerOptions.
	APIServers []string
	Accepted   Accepted
	// Map is the resolved map of a restore onto other addresses; nil for any other.
	Map *install.AddressMap
	// PodCanary and AccountKeys are those of vitals.Options.
	PodCanary   string
	AccountKeys [][]byte
	// Wait is the time after which no further round begins.
	Wait time.Duration
	// Command is that of DriftOptions.
	Command func(verb string, object kube.Ref, flags ...string) hint.Text
	// Progress is called after every round. Its error ends the check.
	Progress func(*Result) error
}

// A Result is the outcome of a round.
type Result struct {
	Reconciled bool               `json:"reconciled"`
	Round      int                `json:"round"`
	Seconds    float64            `json:"seconds"`
	Restore    Restore            `json:"restore"`
	APIServers []ServerStatus     `json:"api_servers,omitempty"`
	Objects    DriftCounts        `json:"objects"`
	Kinds      []vitals.Kind      `json:"kinds,omitempty"`
	Nodes      []vitals.Node      `json:"nodes,omitempty"`
	Pods       vitals.Pods        `json:"pods"`
	Findings   []converge.Finding `json:"findings"`
}

// A checker is the state that one round leaves to the next.
type checker struct {
	Options
	inventory *Inventory
	servers   *ServerChecker
	comparer  *DriftComparer
	monitor   *vitals.Monitor // nil until an API server is reliable
	moved     *MovedSite      // nil without a map
	unread    string          // see kube.Reader.Unread

	// The last comparison of objects, and when the next one is due.
	counts   DriftCounts
	compared []converge.Finding
	due      time.Time
}

const (
	// overtime is how long the last round may exceed the wait.
	overtime = 2 * time.Minute
	// identifyWithin bounds the first request of a round.
	identifyWithin = 15 * time.Second
)

// Run checks until the cluster is reconciled, the wait is over, or only findings remain that waiting cannot
// change. It returns the last complete round, if there is one, also with an error. It removes its canaries,
// also if ctx ends.
func Run(ctx context.Context, o Options) (last *Result, err error) {
	unread, err := o.Backup.Unread(ctx, "")
	if err != nil {
		return nil, err
	}
	site, err := expectMove(ctx, &o)
	if err != nil {
		return nil, err
	}
	backup, err := TakeInventory(ctx, o.Backup, o.Scratch)
	if err != nil {
		return nil, err
	}
	r := o.Restore
	c := &checker{
		Options: o, inventory: backup, unread: unread, moved: site,
		servers: NewServerChecker(ServerOptions{
			Client: o.Client.WithoutRetries(), Backup: backup, Etcd: o.Etcd, Revision: r.Revision,
			NewRevision: r.NewRevision, Restored: r.Time, Addresses: o.APIServers,
		}),
		comparer: NewDriftComparer(DriftOptions{
			Client: o.Client, Backup: backup, Revision: r.Revision, NewRevision: r.NewRevision,
			Restored: r.Time, Accepted: o.Accepted, Ignore: vitals.IsCanary, Command: o.Command,
		}),
	}
	last, err = c.runRounds(ctx)
	if c.monitor != nil {
		if left := c.monitor.Close(ctx); left != nil && err == nil {
			last.Findings = append(last.Findings, converge.Finding{
				Check: "canary-left", State: converge.Note, Component: converge.APIServer,
				Message: left.Error(), Next: fail.AdviceOf(left),
			}.Clean())
		} else if left != nil {
			err = errors.Join(err, left)
		}
	}
	if closed := backup.Close(); err == nil {
		err = closed
	}
	return last, err
}

func (c *checker) runRounds(ctx context.Context) (last *Result, err error) {
	start := time.Now()
	end := start.Add(c.Wait)
	bounded, cancel := context.WithDeadline(ctx, end.Add(overtime))
	defer cancel()
	for round := 1; ; round++ {
		began := time.Now()
		r, err := c.checkOnce(bounded, end)
		if ctx.Err() != nil {
			return last, ctx.Err()
		}
		if err != nil {
			return last, err
		}
		for i, f := range r.Findings {
			r.Findings[i] = f.Clean()
		}
		converge.SortFindings(r.Findings)
		r.Round, r.Seconds = round, time.Since(start).Round(time.Millisecond).Seconds()
		r.Reconciled = len(converge.Blocking(r.Findings)) == 0
		// Types are listed one after the other, so a single round can see half of a change.
		settled := last != nil && isSettled(last.Findings) && isSettled(r.Findings)
		if err := c.Progress(r); err != nil || r.Reconciled || settled || !time.Now().Before(end) {
			return r, err
		}
		last = r
		if wait.Sleep(ctx, min(pauseAfter(time.Since(start), time.Since(began)), time.Until(end))) != nil {
			return last, ctx.Err()
		}
	}
}

// pauseAfter returns the pause between rounds. It is short while the first renewals of leases are due. Later,
// a recovering cluster is left alone for at least two thirds of the time.
func pauseAfter(elapsed, round time.Duration) time.Duration {
	if elapsed < 15*time.Second {
		return time.Second
	}
	return max(2*time.Second, min(elapsed/20, 5*time.Second), min(2*round, 15*time.Second))
}

// isSettled reports whether waiting cannot change the verdict, nor add to it.
func isSettled(all []converge.Finding) bool {
	settled := true
	for _, f := range converge.Blocking(all) {
		switch {
		case f.State == converge.NotChecked:
		case f.State != converge.Failed:
			settled = false
		case f.Check == CheckRestore, f.Check == CheckHistory:
			return true
		case !slices.Contains([]string{CheckMissing, CheckChanged, CheckNotServed},
			f.Check):
			settled = false
		}
	}
	return settled
}

func (c *checker) checkOnce(ctx context.Context, end time.Time) (*Result, error) {
	final, cause := c.identifyCluster(ctx)
	if final {
		return nil, cause
	}
	r := &Result{Restore: c.Restore, Findings: []converge.Finding{c.Restore.judgeRestore(false)}}
	if r.Findings[0].State == converge.Failed {
		return r, nil // everything else would follow from it
	}
	s := c.servers.Check(ctx)
	r.APIServers, r.Findings = s.Servers, append(s.Findings, c.Restore.judgeRestore(s.Unrestored))
	var types *api.Discovery
	if cause == nil && s.Reliable {
		types, cause = c.Client.Types(ctx)
	}
	if types == nil {
		f := converge.Finding{
			Check: CheckPostponed, State: converge.Waiting, Component: converge.APIServer,
			Message: "objects, controllers and nodes are checked once the API is ready and fresh",
		}
		if s.Reliable {
			f.Evidence = []string{cause.Error()}
		}
		r.Findings, c.due = append(r.Findings, f), time.Time{}
		return r, nil
	}
	if err := c.checkVitals(ctx, types, r); err != nil {
		return nil, err
	}
	// Listing every type is the costly part. It is repeated for a verdict, and otherwise now and then.
	began := time.Now()
	if began.After(c.due) || began.After(end) || isSettled(r.Findings) && isSettled(c.compared) {
		c.counts, c.compared = c.comparer.Compare(ctx, types)
		c.due = time.Now().Add(max(15*time.Second, 10*time.Since(began)))
	}
	r.Objects, r.Findings = c.counts, append(r.Findings, c.compared...)
	if c.unread != "" {
		r.Findings = append(r.Findings, converge.Finding{
			Check: CheckNotServed, State: converge.Note, Component: converge.APIServer, Message: c.unread,
		})
	}
	return r, nil
}

// CheckPostponed stands for the checks that wait for a reliable API server.
const CheckPostponed = "postponed"

func (c *checker) checkVitals(ctx context.Context, types *api.Discovery, r *Result) (err error) {
	if c.monitor == nil {
		c.monitor, err = vitals.New(ctx, vitals.Options{
			Client: c.Client, Backup: c.inventory,
			Revision: c.Restore.Revision, NewRevision: c.Restore.NewRevision,
			PodCanary: c.PodCanary, AccountKeys: c.AccountKeys, Servers: c.servers.Ready,
			Accepted: c.Accepted.HasObject,
		})
		if err != nil {
			return err
		}
	}
	v := c.monitor.Round(ctx, types)
	r.Kinds, r.Nodes, r.Pods, r.Findings = v.Kinds, v.Nodes, v.Pods, slices.Concat(r.Findings, v.Findings)
	if c.moved != nil {
		c.addMoveTasks(ctx, r)
	}
	return nil
}

// identifyCluster checks that the kubeconfig leads to the cluster of the backup. final reports that waiting
// will not fix the error.
func (c *checker) identifyCluster(ctx context.Context) (final bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, identifyWithin)
	defer cancel()
	err = c.Client.CheckCluster(ctx, c.Backup.ClusterUID())
	if c.monitor != nil { // the credentials have worked: an API server is being repaired
		return errors.Is(err, api.ErrOtherCluster), err
	}
	if apierrors.IsForbidden(err) {
		// An API server denies everything until it has read its roles.
		if _, notReady := c.Client.Raw(ctx, "/readyz"); notReady == nil {
			if denied := c.nameMissingRights(ctx); denied != nil {
				return true, denied
			}
		}
	}
	_, untrusted := errors.AsType[*tls.CertificateVerificationError](err)
	return untrusted || apierrors.IsUnauthorized(err) || fail.ExitCode(err) == fail.Unsafe, err
}

// nameMissingRights returns an error if the user cannot even identify the cluster.
func (c *checker) nameMissingRights(ctx context.Context) error {
	needed := []api.Access{
		{Verb: "get", Resource: "namespaces", Name: "kube-system"},
		{Verb: "get", Group: "discovery.k8s.io", Resource: "endpointslices", Namespace: "default"},
		{Verb: "list", Group: "*", Resource: "*"},
		{Verb: "create", Group: "authentication.k8s.io", Resource: "tokenreviews"},
		{Verb: "create", Resource: "namespaces"},
		{Verb: "delete", Resource: "namespaces"},
		{Verb: "create", Resource: "replicationcontrollers", Namespace: "default"},
		{Verb: "delete", Resource: "replicationcontrollers", Namespace: "default"},
	}
	missing, err := c.Client.Missing(ctx, needed)
	if err != nil { // anonymous users cannot ask
		missing = needed
	}
	if !slices.Contains(missing, needed[0]) {
		return nil
	}
	lines := []string{"permission denied; the user cannot:"}
	for _, a := range missing {
		lines = append(lines, a.String())
	}
	return fail.Hint(fmt.Errorf("verify %s: %s", c.Client.Server(), strings.Join(lines, "\n")),
		"pass an administrator's --kubeconfig, or use the roles in "+
			"/usr/share/doc/etcd-steward/rbac (from a tarball: /usr/local/share/doc)")
}
