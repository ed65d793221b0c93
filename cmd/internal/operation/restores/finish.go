package restores

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"slices"
	"strings"
	"time"

	"etcd-steward/backup"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/timeline"
	"etcd-steward/cmd/internal/operation/plans"
	"etcd-steward/cmd/internal/operation/reconcile"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/internal/setup"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/platform"
	"etcd-steward/restore"
	"etcd-steward/restore/cluster"
	"etcd-steward/restore/keys"
	"etcd-steward/restore/kube/api"
	"etcd-steward/restore/planner"
)

// Finished is a restore plan whose part on this machine is done.
type Finished struct {
	*session.Session
	basis   cluster.Basis
	status  *plan.Status
	state   *plan.State
	at      *point.Located // that of the kind
	isFirst bool
	// fenced is a time at which no API server of the plan ran, by this machine's clock.
	fenced time.Time

	options    KubeCheck
	isRecovery bool
	again      []string
}

// Conclude says what is left for people. The first master checks Kubernetes before that, and afterwards adds
// the members of --then-grow with add. f may be nil.
func (f *Finished) Conclude(ctx context.Context, check KubeCheck, add func(cluster.Member) error) error {
	switch {
	case f == nil, !f.isFirst && f.basis.Clone:
		return nil
	case !f.isFirst:
		plans.NoteDaemonTask(ctx, f.Session, true)
		noteAcceptance(ctx, f.Session) // its record may have been the first, which stays
		return nil
	case !f.basis.Clone:
		defer noteAcceptance(ctx, f.Session)
	default:
		if err := setup.ForgetURLs(f.StateDir()); err != nil {
			return err
		}
	}
	f.options = check
	reconciled, unverified := f.verifyKubernetes(ctx, f.Machine())
	if err := f.showChecklist(ctx, reconciled); err != nil {
		return err
	}
	if len(f.status.Behind()) > 0 { // another plan would keep the late masters from joining
		for _, m := range f.basis.Grow {
			f.Note("once all masters of this plan are back: %s", planner.AddCommand(m))
		}
		return unverified
	}
	return cmp.Or(f.grow(add), unverified)
}

// Tasks replaces Conclude in a recovery, which starts the daemon and checks Kubernetes itself. It returns the
// lines of the checklist; none except on the first master. again are the flags that another `steward recover`
// needs where the person has typed this one.
func (f *Finished) Tasks(ctx context.Context, again []string) string {
	if f == nil || !f.isFirst {
		return ""
	}
	f.isRecovery, f.again = true, again
	page := f.Page()
	f.listTasks(ctx, plans.DaemonTask{}, f.whyPostponed(f.Machine()) == "")(page)
	return page.String()
}

// grow adds members to the restored cluster, each by a plan of its own.
func (f *Finished) grow(add func(cluster.Member) error) error {
	members := f.basis.Grow
	for i, m := range members {
		f.Note("adding %s; if it still has old data, add --set-aside to the command that you type there",
			m.Name)
		if err := add(m); err != nil {
			var commands []hint.Text
			for _, left := range members[i:] {
				commands = append(commands, planner.AddCommand(left))
			}
			f.Note("members that are left to add: %s", hint.Join("; ", commands...))
			return fail.Hint(fmt.Errorf("the cluster is restored, but %s was not added: %w", m.Name, err),
				fail.AdviceOf(err).Or(commands[0]))
		}
	}
	return nil
}

// A KubeCheck is the check of Kubernetes with which the first master ends a restore.
type KubeCheck struct {
	reconcile.Options
	Skip bool
}

// verifyCommand returns the command that checks the restored cluster again.
func (f *Finished) verifyCommand() hint.Text {
	b := f.basis
	args := append(f.StoreArgs(),
		f.Retype("identity", "trust", "allow-unsigned", "context")...)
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
func (f *Finished) isSecondary(m *host.Machine) bool {
	restored, err := m.Named(f.EtcdName())
	return err == nil && m.MainEtcd() != nil && restored != m.MainEtcd()
}

// whyPostponed returns why a person must start the check; "" if it can pass without one.
func (f *Finished) whyPostponed(m *host.Machine) string {
	switch {
	case f.options.Skip:
		return "--no-kube-verify is set"
	case len(f.status.Behind()) > 0, len(f.basis.Outsiders()) > 0, f.basis.Moved:
		// The old nodes would fail it, and the kubeconfig of a clone can lead to the original.
		return "masters are late, left out or moved"
	case planner.OtherClients(m, f.basis) != "":
		return "API servers on other machines must be started first"
	}
	return ""
}

// CanVerify reports whether the check of Kubernetes can pass on this machine after a restore, without a
// person's help.
func CanVerify(s *session.Session, b cluster.Basis, st *plan.Status) bool {
	f, m := Finished{Session: s, basis: b, status: st}, s.Machine()
	return len(m.Part("kube-apiserver")) > 0 && !f.isSecondary(m) && f.whyPostponed(m) == ""
}

// verifyKubernetes waits until Kubernetes has reconciled. If the check cannot start, it says so and returns
// neither success nor an error.
func (f *Finished) verifyKubernetes(ctx context.Context, m *host.Machine) (reconciled bool, err error) {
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
		return false, session.Wanting(f.verifyCommand(), "etcd is restored; kube verify: %w", context.Cause(ctx))
	case ctx.Err() != nil:
		return false, errors.New("etcd is restored, but Kubernetes is not verified")
	}
	return false, fail.New(fail.Wanting, fmt.Errorf("etcd is restored; kube verify: %w", err),
		session.AdviceFor(err).Or(f.verifyCommand()))
}

func (f *Finished) awaitReconciled(ctx context.Context) error {
	client, err := api.Connect(api.Options{
		Kubeconfig: f.options.API.Kubeconfig, Context: f.options.API.Context, Master: true,
	})
	if err != nil {
		return err
	}
	if os.Getenv("KUBECONFIG") == "" { // the commands that are printed would prefer ~/.kube/config
		f.options.API.Kubeconfig = client.Kubeconfig()
	}
	r := reconcile.Request{
		At: f.basis.Point(), NewRevision: int64(f.basis.NewRevision), Restored: f.fenced,
		Options: f.options.Options, Client: client,
	}
	platform.SetHeapLimit(math.MaxInt64) // the limit was for streams
	// Standard output already has the result of the command, which is the plan's status.
	result := f.Stdout
	defer func() { f.Stdout = result }()
	f.Stdout = f.Stderr
	return reconcile.Verify(ctx, f.Session, r)
}

// rosterPatience bounds the request for trusted keys by a restore that needs no store.
const rosterPatience = 3 * time.Second

// isOutsider reports whether the masters will ignore this machine's record of a restore.
func isOutsider(ctx context.Context, s *session.Session) bool {
	if s.Config.Store == "" || isLocal(s) {
		return false
	}
	if len(s.Repos) > 0 { // some may have been opened before this machine had its key
		return !slices.ContainsFunc(s.Repos, func(r *repo.Repo) bool { return !r.Trust().IsOutsider() })
	}
	configured, err := s.TrustPolicy()
	if err != nil || !configured.IsOutsider() {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, rosterPatience)
	defer cancel()
	r, err := session.ReachRepository(ctx, s.Silent())
	return err == nil && r.Trust().IsOutsider() // without the store, the restore says that it is not recorded
}

// warnOutsider comes before the question of a restore whose summary lacks the warning.
func warnOutsider(ctx context.Context, s *session.Session) bool {
	outsider := isOutsider(ctx, s)
	if outsider {
		s.Warn("%s", restore.OutsiderWarning)
	}
	return outsider
}

// noteAcceptance ends an outsider's restore.
func noteAcceptance(ctx context.Context, s *session.Session) {
	if isOutsider(ctx, s) {
		_ = s.PrintTo(s.Stderr, restore.PrintAcceptance)
	}
}

// recordFile records a restore from a file in the configured store. If that fails, as with keys that cannot
// write the record, or if it will not count, the result asks for an acceptance.
func recordFile(ctx context.Context, s *session.Session, res *restore.Result, outsider bool) {
	if s.Config.Store == "" {
		return
	}
	res.Notes = slices.DeleteFunc(res.Notes,
		func(note string) bool { return strings.Contains(note, timeline.AcceptCommand.String()) })
	res.Recorded = session.ExplainRestore(ctx, s, res.ClusterID, res.NewRevision) && !outsider
	if !res.Recorded {
		res.Accept = timeline.AcceptCommand.Commands()[0].Words
	}
}

// WarnOfExport names the deletions under way and the stale locks in an exported file; "" is a stream. Locks
// are compared only with the store, since an export never connects to the cluster.
func WarnOfExport(ctx context.Context, s *session.Session, view backup.ViewOptions, p point.Point,
	file string,
) {
	if file == "" {
		s.Note("not checked for deletions under way or stale locks: that needs --to FILE")
		return
	}
	stored := &keys.Repo{View: backup.ViewOptions{Repo: view.Repo, Identities: view.Identities}}
	at, err := stored.Locate(ctx, p)
	if err != nil {
		s.Note("not checked for deletions under way or stale locks: %v", err)
		return
	}
	deletions := DeletionCheck{View: stored.View, At: point.Point{Timeline: at.Timeline}}
	deletions.Inspect(ctx, file, 0)
	deletions.Warn(ctx, s)
	later := &keys.LaterHistory{Repo: stored, At: at, Scratch: s.SpoolDir, Patience: glance}
	l, err := keys.CompareLeases(ctx, later,
		keys.LeaseOptions{Rebuilt: keys.LeasedIn(ctx, file, at.Revision), Patience: LossPatience})
	if stale := staleLeases(l); len(stale) > 0 {
		noteLeases(s, l, stale, laterState(l, at))
	} else if err = cmp.Or(err, doubtOf(l)); err != nil && ctx.Err() == nil {
		s.Note("not checked whether locks have changed their holder: %.200v", err)
	}
}
