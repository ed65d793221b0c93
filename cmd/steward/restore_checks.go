package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/coreos/go-semver/semver"

	"etcd-steward/backup/trust"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/setup"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/term"
	"etcd-steward/restore/cluster"
)

// refuseOpenPlan refuses a new restore while another plan is open, before anything is asked.
func refuseOpenPlan(ctx context.Context, all *plans) error {
	id, err := all.store.Newest(ctx)
	if fail.ExitCode(err) == fail.Wanting {
		return nil // there was never a plan
	}
	if err != nil {
		return err
	}
	st, err := all.store.Status(ctx, id)
	if err != nil || st.Finished || st.Phase == "" {
		return nil //nolint:nilerr // opening the new plan reports it, with the way out
	}
	if st.Kind == cluster.Kind {
		return fail.Refused(fmt.Errorf("a restore is in progress: it was started on %s at %s", st.MadeBy,
			term.Time(st.Made)), "resume it: steward restore run; undo it: steward restore rollback")
	}
	return fail.Refused(fmt.Errorf("plan %s is still open (%s, made on %s at %s)", id, st.Title, st.MadeBy,
		term.Time(st.Made)), fmt.Sprintf(
		"make sure that it is not running anywhere, then: "+
			"steward plan close %s --force \"restoring the cluster\"", id))
}

// restoreInProgress returns the restore that the argument names, or the one that is in progress.
func restoreInProgress(ctx context.Context, s *command.Session) (id string, err error) {
	if s.NArg() > 0 {
		return s.Args().First(), nil
	}
	all, err := openPlans(ctx, s)
	if err != nil {
		return "", err
	}
	none := func(what string) error {
		return fail.New(fail.Wanting, errors.New("no restore is in progress"+what),
			"type this on one master first: steward restore plan")
	}
	if id, err = all.store.Newest(ctx); fail.ExitCode(err) == fail.Wanting {
		return "", none("")
	} else if err != nil {
		return "", err
	}
	st, err := all.store.Status(ctx, id)
	switch {
	case err != nil:
		return "", err
	case st.Kind != cluster.Kind:
		return "", none("")
	case leftKeys(s, id, st.Phase):
	case st.Finished && (st.Phase != plan.Done || len(st.Behind()) == 0):
		return "", none(fmt.Sprintf(": the last one is %s since %s", st.Phase, term.Time(st.Changed)))
	}
	return id, nil
}

// checkConfigured wants this machine to have a configured etcd, which a restore keeps. entries are those of
// the restore's map.
func checkConfigured(s *command.Session, m *host.Machine, entries string) error {
	if err := m.Refuse(host.Restore); err != nil {
		return err
	}
	if err := checkWrittenKit(s, entries); err != nil {
		return err
	}
	name := s.String("etcd")
	hint := "if this master is new and empty: " + kitHint(s, cluster.Kit{}, entries)
	if len(m.Etcds) == 0 {
		_, err := m.Etcd(name)
		return fail.New(fail.Usage, err, hint)
	}
	e, err := m.Etcd(name)
	if err == nil && e.Bare() {
		err = fail.New(fail.Usage, fmt.Errorf("%s has no configuration as a member", e.Label()), hint)
	}
	return err
}

// olderEtcd returns the minor version of this machine's etcd if it is older than the backed-up one, so that
// the data are made for it; else "".
func (r *restoration) olderEtcd(ctx context.Context) (string, error) {
	e, err := r.site.Machine.Etcd(r.site.Etcd)
	if err != nil {
		return "", err
	}
	have, err := setup.EtcdVersion(ctx, r.site.Machine, e)
	if err != nil || have == nil {
		return "", err
	}
	was, err := semver.NewVersion(r.point.Source.EtcdVersion)
	if err != nil || have.Major != was.Major || have.Minor >= was.Minor {
		return "", nil //nolint:nilerr // the backup does not tell
	}
	return fmt.Sprintf("%d.%d", have.Major, have.Minor), nil
}

// checkOld compares the cluster that will be replaced with the plan: whether it still works, and which of its
// members are left out.
func (r *restoration) checkOld(ctx context.Context) error {
	if err := r.checkMove(ctx); err != nil {
		return err
	}
	r.warnings = append(r.warnings, r.present.losses(r.point.Located(), r.basis.Clone)...)
	for _, m := range r.present.Members {
		r.basis.AddOld(m.Name, m.PeerURLs, m.ClientURLs)
	}
	return r.checkOutsiders(ctx, r.basis.Outsiders())
}

// checkOutsiders wants a person to say so if members that are left out could form the old cluster again.
func (r *restoration) checkOutsiders(ctx context.Context, names []string) error {
	if len(names) == 0 {
		return nil
	}
	what := strings.Join(names, ", ") + ": not in this plan. An etcd that starts there with its old data " +
		"continues the old cluster"
	if len(names) == len(r.basis.Old) && !r.basis.Moved {
		what = "the backup is of other machines (check --store and --cluster). " + what
	}
	r.warnings = append(r.warnings, what)
	gone := r.Words("gone")
	left := slices.DeleteFunc(slices.Clone(names), func(n string) bool { return slices.Contains(gone, n) })
	if len(left) == 0 || !r.basis.CouldReturn(left) {
		return nil
	}
	refused := fail.Refused(errors.New(what), "if they are lost, or etcd is disabled there for good: --gone "+
		strings.Join(names, ","))
	if r.basis.Moved && !r.basis.Clone {
		refused = fail.Refused(errors.New(what), "for a copy beside them: --clone; "+fail.HintOf(refused))
	}
	if !r.Interactive() || r.Bool("yes") {
		return refused
	}
	r.Note("%s", what)
	if err := r.Confirm(ctx, "Are they lost, or is etcd disabled there for good?"); err != nil {
		return refused
	}
	return nil
}

// askTrust lets a person accept the key that signed a backup, if that is all that is in the way. Without a
// terminal, err says which flag does the same.
func (r *restoration) askTrust(ctx context.Context, err error) error {
	v, ok := trust.VerdictOf(err)
	if !ok || v.State != trust.Unknown || v.Host != "" || !r.Interactive() {
		return err
	}
	r.Note("%s", strings.TrimSpace(command.Sentence(err)))
	// A node kit counts only if the key is pinned to its host.
	name := trust.ClaimedHost(err)
	question := fmt.Sprintf("Was it made by %s? Trust its key for this restore?",
		cmp.Or(name, "one of your masters"))
	if r.Confirm(ctx, question) != nil {
		return err
	}
	r.site.Repo.Trust().Ring.AddMore(trust.Pin{Host: cmp.Or(name, "confirmed-master"), Key: v.Key})
	return nil
}

// restoreCommand returns a command of the restore, such as "run", for this master or another one.
func restoreCommand(c *command.Call, verb string) string {
	args := append([]string{"steward", "restore", verb}, c.StoreArgs()...)
	if c.IsSet("etcd") {
		args = append(args, "--etcd", c.String("etcd"))
	}
	return command.ShellLine(args)
}
