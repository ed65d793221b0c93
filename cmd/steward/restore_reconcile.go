package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/urfave/cli/v2"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
	"etcd-steward/internal/plan"
	"etcd-steward/restore"
	"etcd-steward/restore/cluster"
	"etcd-steward/restore/handover"
	"etcd-steward/restore/kube/api"
)

// reconcileFlags are for the check of Kubernetes with which the first master ends a restore.
func reconcileFlags() []cli.Flag {
	return append([]cli.Flag{
		boolFlag("no-kube-verify", "end without waiting for Kubernetes to reconcile"), waitFlag(),
	}, apiFlags()...)
}

// A finishedRestore is a restore plan that is done, on its first master.
type finishedRestore struct {
	*session
	basis cluster.Basis
	// behind is the number of masters that the plan has finished without.
	behind int
	// fenced is a time at which no API server of the plan ran, by this machine's clock.
	fenced time.Time
}

// keepFileKeys lets a resumed command without an identity read the restore point after the plan has ended.
func keepFileKeys(ctx context.Context, s *session, r *plan.Runner, p *plan.Plan) {
	keys, err := handover.Machine{Runner: r, Plan: p}.FileKeys(ctx)
	if ids, unreadable := s.identities(); err == nil && unreadable == nil {
		s.typedIdentities = append(ids, keys)
	}
}

// verifyCommand returns the command that checks the restored cluster again.
func (f finishedRestore) verifyCommand() string {
	args := slices.Concat([]string{"steward", "kube", "verify"}, f.storeArgs(),
		repeatArgs(f.session, "identity", "trust", "allow-unsigned", "kubeconfig", "context"))
	if b := f.basis; b.Clone && !f.fenced.IsZero() { // its restore is not recorded
		restored := int64(b.NewRevision) - b.Bump
		args = append(args, "--id", string(b.Snapshot), "--to-revision", fmt.Sprint(restored),
			"--bump-revision", fmt.Sprint(b.Bump), "--restored-at", f.fenced.UTC().Format(time.RFC3339))
	}
	return restore.Command{Args: args}.String()
}

// servesKubernetes reports whether the restored etcd is the one of an API server on this machine.
func (f finishedRestore) servesKubernetes(m *host.Machine) bool {
	restored, err := m.Etcd(f.String("etcd"))
	return len(m.Part("kube-apiserver")) > 0 && (len(m.Etcds) < 2 || err == nil && restored == m.MainEtcd())
}

// verifyKubernetes waits until Kubernetes has reconciled. If the check has nothing to start with, it says so
// and returns neither success nor an error.
func (f finishedRestore) verifyKubernetes(ctx context.Context, m *host.Machine) (reconciled bool, _ error) {
	if !f.servesKubernetes(m) {
		return false, nil
	}
	client, err := api.Connect(api.Options{
		Kubeconfig: f.String("kubeconfig"), Context: f.String("context"), Master: true,
	})
	var skipped string
	switch {
	case f.Bool("no-kube-verify"):
		skipped = "--no-kube-verify is set"
	case f.basis.Clone && !f.IsSet("kubeconfig"):
		skipped = "the kubeconfig of a clone can lead to the original"
	case otherClients(m, f.basis) != "":
		skipped = "API servers on other machines must be started first"
	case errors.Is(err, api.ErrNoKubeconfig):
		skipped = api.ErrNoKubeconfig.Error()
	case err == nil:
		err = f.reconcileWith(ctx, client)
	}
	switch {
	case skipped != "":
		f.note("warning: Kubernetes is NOT VERIFIED: %s", skipped)
		return false, nil
	case err == nil:
		return true, nil
	case ctx.Err() != nil:
		return false, errors.New("etcd is restored, but Kubernetes is not verified")
	}
	// Any other exit code would suggest that the restore must be repeated.
	return false, fail.New(fail.Wanting, fmt.Errorf("etcd is restored; kube verify: %w", err),
		cmp.Or(hintFor(err), f.verifyCommand()))
}

func (f finishedRestore) reconcileWith(ctx context.Context, client *api.Client) error {
	b := f.basis
	r := reconcileRequest{
		at: b.Point(), newRevision: int64(b.NewRevision), restored: f.fenced,
		wait: defaultWait, client: client,
	}
	if f.IsSet("wait") { // `plan run` lacks the flag, and its default
		r.wait = f.Duration("wait")
	}
	if f.behind > 0 || len(b.Outsiders()) > 0 {
		r.apiServers = len(b.Members) - f.behind
	}
	boundMemoryTo(math.MaxInt64) // the limit was for streams
	// Standard output already has the result of the command, which is the plan's status.
	result := f.stdout
	defer func() { f.stdout = result }()
	f.stdout = f.stderr
	return reconcile(ctx, f.session, r)
}
