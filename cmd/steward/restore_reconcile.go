package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"os"
	"slices"
	"time"

	"github.com/urfave/cli/v2"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/cmd/steward/internal/kubecmd"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/heaplimit"
	"etcd-steward/internal/host"
	"etcd-steward/internal/plan"
	"etcd-steward/restore"
	"etcd-steward/restore/cluster"
	"etcd-steward/restore/handover"
	"etcd-steward/restore/kube/api"
)

// reconcileFlags are for the check of Kubernetes with which the first master ends a restore.
func reconcileFlags() []cli.Flag {
	return []cli.Flag{
		command.BoolFlag("no-kube-verify", "end without waiting for Kubernetes to reconcile"),
		&cli.GenericFlag{Name: "wait", Value: new(command.Seconds), Usage: "wait this `DURATION` for Kubernetes"},
		command.TextFlag("kubeconfig", "kubeconfig `FILE`"), command.TextFlag("context", "`NAME` of the context in the kubeconfig"),
	}
}

// A finishedRestore is a restore plan that is done, on its first master.
type finishedRestore struct {
	*command.Session
	basis cluster.Basis
	// behind is the number of masters that the plan has finished without.
	behind int
	// fenced is a time at which no API server of the plan ran, by this machine's clock.
	fenced time.Time
}

// keepFileKeys lets a resumed command without an identity read the restore point after the plan has ended.
func keepFileKeys(ctx context.Context, s *command.Session, r *plan.Runner, p *plan.Plan) {
	keys, err := handover.Machine{Runner: r, Plan: p}.FileKeys(ctx)
	if ids, unreadable := s.Identities(); err == nil && unreadable == nil {
		s.TypedIdentities = append(ids, keys)
	}
}

// verifyCommand returns the command that checks the restored cluster again.
func (f finishedRestore) verifyCommand() string {
	b := f.basis
	args := slices.Concat([]string{"steward", "kube", "verify"}, f.StoreArgs(),
		command.RepeatArgs(f.Session, "identity", "trust", "allow-unsigned", "context"))
	if file := f.String("kubeconfig"); file != "" {
		args = append(args, "--kubeconfig", file)
	}
	if b.Without != "" {
		args = append(args, "--without-segment", b.Without)
	}
	if b.Clone && !f.fenced.IsZero() { // its restore is not recorded
		restored := int64(b.NewRevision) - b.Bump
		args = append(args, "--id", string(b.Snapshot), "--to-revision", fmt.Sprint(restored),
			"--bump-revision", fmt.Sprint(b.Bump), "--restored-at", f.fenced.UTC().Format(time.RFC3339))
	}
	return restore.Command{Args: args}.String()
}

// isSecondary reports whether the restored etcd is not the main one of this machine's API server.
func (f finishedRestore) isSecondary(m *host.Machine) bool {
	restored, err := m.Named(f.String("etcd"))
	return err == nil && m.MainEtcd() != nil && restored != m.MainEtcd()
}

// whyPostponed returns why a person must start the check; "" if it can pass without one.
func (f finishedRestore) whyPostponed(m *host.Machine) string {
	switch {
	case f.Bool("no-kube-verify"):
		return "--no-kube-verify is set"
	case f.behind > 0, len(f.basis.Outsiders()) > 0, f.basis.Moved:
		// The old nodes would fail it, and the kubeconfig of a clone can lead to the original.
		return "masters are late, left out or moved"
	case otherClients(m, f.basis) != "":
		return "API servers on other machines must be started first"
	}
	return ""
}

// verifyKubernetes waits until Kubernetes has reconciled. If the check cannot start, it says so and returns
// neither success nor an error.
func (f finishedRestore) verifyKubernetes(ctx context.Context, m *host.Machine) (reconciled bool, err error) {
	if len(m.Part("kube-apiserver")) == 0 || f.isSecondary(m) {
		return false, nil
	}
	why := f.whyPostponed(m)
	if why == "" {
		if err = f.awaitReconciled(ctx); errors.Is(err, api.ErrNoKubeconfig) {
			why = api.ErrNoKubeconfig.Error()
		}
	}
	// Another exit code than 3, or the hint to allow more time, would suggest that the restore be repeated.
	switch {
	case why != "":
		f.Note("warning: Kubernetes is NOT VERIFIED: %s", why)
		return false, nil
	case err == nil:
		return true, nil
	case errors.Is(ctx.Err(), context.DeadlineExceeded):
		return false, command.Wanting(f.verifyCommand(), "etcd is restored; kube verify: %w", context.Cause(ctx))
	case ctx.Err() != nil:
		return false, errors.New("etcd is restored, but Kubernetes is not verified")
	}
	return false, fail.New(fail.Wanting, fmt.Errorf("etcd is restored; kube verify: %w", err),
		cmp.Or(command.HintFor(err), f.verifyCommand()))
}

func (f finishedRestore) awaitReconciled(ctx context.Context) error {
	client, err := api.Connect(api.Options{
		Kubeconfig: f.String("kubeconfig"), Context: f.String("context"), Master: true,
	})
	if err != nil {
		return err
	}
	if os.Getenv("KUBECONFIG") == "" { // the commands that are printed would prefer ~/.kube/config
		inferred := map[string]string{"kubeconfig": client.Kubeconfig()}
		maps.Copy(inferred, f.Inferred)
		f.Inferred = inferred
	}
	r := kubecmd.ReconcileRequest{
		At: f.basis.Point(), NewRevision: int64(f.basis.NewRevision), Restored: f.fenced,
		ReconcileOptions: kubecmd.NewReconcileOptions(), Client: client,
	}
	r.API = api.Options{Kubeconfig: f.String("kubeconfig"), Context: f.String("context")}
	r.Objects.Standby = command.StandbyOptions{Use: f.Bool("standby"), Skip: f.Bool("no-standby")}
	if f.IsSet("wait") { // `plan run` lacks the flag, and its default
		r.Wait = f.Duration("wait")
	}
	heaplimit.Set(math.MaxInt64) // the limit was for streams
	// Standard output already has the result of the command, which is the plan's status.
	result := f.Stdout
	defer func() { f.Stdout = result }()
	f.Stdout = f.Stderr
	return kubecmd.Reconcile(ctx, f.Session, r)
}
