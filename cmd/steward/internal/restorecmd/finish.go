package restorecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"time"

	"etcd-steward/backup/point"
	"etcd-steward/cmd/internal/setup"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/cmd/steward/internal/kubecmd"
	"etcd-steward/cmd/steward/internal/membercmd"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/platform"
	"etcd-steward/restore/cluster"
	"etcd-steward/restore/kube/api"
	"etcd-steward/restore/planner"
)

// A finishedRestore is a restore plan that is done, on its first master.
type finishedRestore struct {
	*command.Session
	options *reconcileOptions
	basis   cluster.Basis
	at      *point.Located // that of the kind
	// behind is the number of masters that the plan has finished without.
	behind int
	// fenced is a time at which no API server of the plan ran, by this machine's clock.
	fenced time.Time
}

// conclude checks Kubernetes, says what is left for people, and adds the members of --then-grow.
func (f finishedRestore) conclude(ctx context.Context, st *plan.Status) error {
	if f.Parent != nil { // it checks Kubernetes once the kubelets have been restarted
		return f.showChecklist(ctx, st, f.whyPostponed(f.Machine()) == "")
	}
	if !f.basis.Clone {
		defer noteAcceptance(ctx, f.Session)
	} else if err := setup.ForgetURLs(f.StateDir()); err != nil {
		return err
	}
	reconciled, unverified := f.verifyKubernetes(ctx, f.Machine())
	if err := f.showChecklist(ctx, st, reconciled); err != nil {
		return err
	}
	if f.behind > 0 { // another plan would keep the late masters from joining
		for _, m := range f.basis.Grow {
			f.Note("once all masters of this plan are back: %s", planner.AddCommand(m))
		}
		return unverified
	}
	return cmp.Or(grow(ctx, f.Session, f.basis.Grow), unverified)
}

// grow adds members to the restored cluster, each by a plan of its own.
func grow(ctx context.Context, s *command.Session, members []cluster.Member) error {
	for i, m := range members {
		s.Note("adding %s; if it still has old data, add --set-aside to the command that you type there",
			m.Name)
		if err := membercmd.Add(ctx, s, m.Name, m.PeerURLs[0]); err != nil {
			var commands []hint.Text
			for _, left := range members[i:] {
				commands = append(commands, planner.AddCommand(left))
			}
			s.Note("members that are left to add: %s", hint.Join("; ", commands...))
			return fail.Hint(fmt.Errorf("the cluster is restored, but %s was not added: %w", m.Name, err),
				fail.AdviceOf(err).Or(commands[0]))
		}
	}
	return nil
}

// reconcileOptions are for the check of Kubernetes with which the first master ends a restore.
type reconcileOptions struct {
	kubecmd.ReconcileOptions
	skip bool
}

func (o *reconcileOptions) flags() []*command.Flag {
	skip := command.Bool(&o.skip, "no-kube-verify", "end without waiting for Kubernetes to reconcile")
	return command.Rare(append([]*command.Flag{skip}, o.Flags()...)...)
}

// verifyCommand returns the command that checks the restored cluster again.
func (f finishedRestore) verifyCommand() hint.Text {
	b := f.basis
	args := append(f.StoreArgs(),
		f.Repeat(&f.Flags.Identities, &f.Flags.Trust, &f.Flags.AllowUnsigned, &f.options.API.Context)...)
	if file := f.options.API.Kubeconfig; file != "" {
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
	return hint.F("{steward kube verify %s}", args)
}

// isSecondary reports whether the restored etcd is not the main one of this machine's API server.
func (f finishedRestore) isSecondary(m *host.Machine) bool {
	restored, err := m.Named(f.EtcdName())
	return err == nil && m.MainEtcd() != nil && restored != m.MainEtcd()
}

// whyPostponed returns why a person must start the check; "" if it can pass without one.
func (f finishedRestore) whyPostponed(m *host.Machine) string {
	switch {
	case f.options.skip:
		return "--no-kube-verify is set"
	case f.behind > 0, len(f.basis.Outsiders()) > 0, f.basis.Moved:
		// The old nodes would fail it, and the kubeconfig of a clone can lead to the original.
		return "masters are late, left out or moved"
	case planner.OtherClients(m, f.basis) != "":
		return "API servers on other machines must be started first"
	}
	return ""
}

// CanVerify reports whether the check of Kubernetes can pass on this machine after a restore, without a
// person's help. behind is the number of masters that the plan has finished without.
func CanVerify(s *command.Session, b cluster.Basis, behind int) bool {
	f, m := finishedRestore{Session: s, options: &reconcileOptions{}, basis: b, behind: behind}, s.Machine()
	return len(m.Part("kube-apiserver")) > 0 && !f.isSecondary(m) && f.whyPostponed(m) == ""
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
		f.Warn("Kubernetes is NOT VERIFIED: %s", why)
		return false, nil
	case err == nil:
		return true, nil
	case errors.Is(ctx.Err(), context.DeadlineExceeded):
		return false, command.Wanting(f.verifyCommand(), "etcd is restored; kube verify: %w", context.Cause(ctx))
	case ctx.Err() != nil:
		return false, errors.New("etcd is restored, but Kubernetes is not verified")
	}
	return false, fail.New(fail.Wanting, fmt.Errorf("etcd is restored; kube verify: %w", err),
		command.AdviceFor(err).Or(f.verifyCommand()))
}

func (f finishedRestore) awaitReconciled(ctx context.Context) error {
	client, err := api.Connect(api.Options{
		Kubeconfig: f.options.API.Kubeconfig, Context: f.options.API.Context, Master: true,
	})
	if err != nil {
		return err
	}
	if os.Getenv("KUBECONFIG") == "" { // the commands that are printed would prefer ~/.kube/config
		f.options.API.Kubeconfig = client.Kubeconfig()
	}
	r := kubecmd.ReconcileRequest{
		At: f.basis.Point(), NewRevision: int64(f.basis.NewRevision), Restored: f.fenced,
		ReconcileOptions: f.options.ReconcileOptions, Client: client,
	}
	platform.SetHeapLimit(math.MaxInt64) // the limit was for streams
	// Standard output already has the result of the command, which is the plan's status.
	result := f.Stdout
	defer func() { f.Stdout = result }()
	f.Stdout = f.Stderr
	return kubecmd.Reconcile(ctx, f.Session, r)
}
