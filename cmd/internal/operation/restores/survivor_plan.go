package restores

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"filippo.io/age"

	"etcd-steward/backup"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/cmd/internal/operation/plans"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/plaintext"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/term"
	"etcd-steward/restore"
	"etcd-steward/restore/planner"
	"etcd-steward/restore/survivor"
)

// storeWithin bounds the first requests to the store, which is of use but not needed.
const storeWithin = 20 * time.Second

// leadsToPlan reports whether the command continues with a restore plan. Without flags, it offers that to a
// person if a plan is possible here.
func (s survivors) leadsToPlan(ctx context.Context) (bool, error) {
	requested := s.ByPlan
	if !requested && (!s.Interactive() || s.Flags.Yes || s.To != "") {
		return false, nil
	}
	err := s.checkPlannable(ctx)
	if requested {
		return true, err
	}
	return err == nil, nil
}

func (s survivors) checkPlannable(ctx context.Context) error {
	n := nodeWithKit(s.Session, s.fresh.Kit)
	if err := cmp.Or(s.fresh.checkFlags(s.Session), n.CheckConfigured(s.machine, "")); err != nil {
		return err
	}
	if err := planner.CheckFence(s.machine, s.EtcdName()); err != nil { // before stopOwn parks any manifest
		return err
	}
	if s.Config.Store == "" {
		if s.winner(nil) == survivor.Store {
			return s.Usage("--use store: no store configured")
		}
		return s.fresh.checkOneMachine()
	}
	if _, err := s.Config.Recipients(); err != nil { // the snapshot becomes a backup
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, storeWithin)
	defer cancel()
	all, err := plans.Open(ctx, s.Silent())
	if err != nil {
		return err
	}
	return n.RefuseOpenPlan(ctx, all.Store)
}

// restoreByPlan leads from an etcd without a quorum to a restored cluster.
func (s survivors) restoreByPlan(ctx context.Context, o survivor.Options, lacksProgram error) error {
	resume, err := s.stopOwn(ctx, o.From, lacksProgram)
	if err != nil {
		return err
	}
	s.machine = s.Machine()
	release := s.ownSnapshot(o.To)
	defer release()
	if s.Config.Store == "" {
		opened, err := s.restoreAlone(ctx, o, release)
		if !opened {
			err = errors.Join(err, resume())
		}
		return err
	}
	r, h, err := s.makeSnapshot(ctx, o)
	if err == nil {
		s.fresh.Cluster.Single, err = s.choosePoint(ctx, r, h)
	}
	release()
	if err != nil {
		return errors.Join(err, resume())
	}
	opened, err := s.fresh.restoreCluster(ctx, s.Session)
	if err == nil || opened {
		return err
	}
	if s.fresh.At.ID != "" {
		s.Note("the survivor stays in the store: `%s` restores it",
			hint.F("{steward restore plan --id %s}", s.fresh.At.ID))
	}
	return errors.Join(err, resume())
}

// ownSnapshot returns what removes the survivor's snapshot, unless the person has named that file. The data
// that it is made of stay.
func (s survivors) ownSnapshot(file string) (release func()) {
	if s.To != "" {
		return func() {}
	}
	owned := plaintext.OwnPath(file)
	return sync.OnceFunc(func() {
		if owned.Release() != nil {
			s.Warn("cannot remove %s, which has secrets in plain text", file)
		}
	})
}

// restoreAlone makes the survivor a cluster of one member, without a store.
func (s survivors) restoreAlone(ctx context.Context, o survivor.Options, release func()) (bool, error) {
	return s.fresh.restoreLocally(ctx, s.Session, func() (snapshotFile, error) {
		r, _, err := s.makeSnapshot(ctx, o)
		if err != nil {
			return snapshotFile{}, err
		}
		return snapshotFile{planner.File{Name: r.Best().Path, Origin: "the survivor"}, r.File, release},
			s.Preview(func(p *term.Page) { r.Print(p); p.Line("") })
	})
}

// stopOwn stops this machine's etcd if its directory is a source, unless it may be serving clients, or no
// program could replay its log. resume lets it run again.
func (s survivors) stopOwn(ctx context.Context, from []survivor.Source, lacksProgram error) (
	resume func() error, err error,
) {
	resume = func() error { return nil }
	own, err := s.machine.Etcd(s.EtcdName())
	if err != nil {
		return resume, err
	}
	i := slices.IndexFunc(from, func(d survivor.Source) bool { return isDataDir(own, d.Path) })
	if i < 0 || own.Held {
		return resume, nil
	}
	control := control.New(s.machine)
	pid, err := control.Running(ctx, own)
	if err != nil || pid == 0 && refuseRestart(s.machine.Etcds, from) == nil {
		return resume, err
	}
	why, err := s.refuseServing(ctx, own, from[i])
	if err != nil {
		return resume, err
	}
	if lacksProgram != nil && pid != 0 && len(from) == 1 { // one that does not run may need a salvage instead
		return resume, lacksProgram
	}
	if err := s.Confirm(ctx, why+". Stop etcd here to read its data?"); err != nil {
		return resume, err
	}
	s.Note("stopping %s", own.Label())
	from[i].Stopped = true
	return func() error {
		if s.damaged {
			s.Note("%s stays stopped, since each start overwrites what can be saved", own.Label())
			return nil
		}
		s.Note("starting %s again", own.Label())
		ctx := context.WithoutCancel(ctx)
		if err := control.Release(ctx, own); err != nil {
			return err
		}
		if err := control.WakeKubelet(ctx, s.Note, own); err != nil {
			return err
		}
		return control.Begin(ctx, own)
	}, control.Stop(ctx, own)
}

// refuseServing refuses if a member has a leader, or if etcd runs on the directory and may answer others.
// Otherwise it returns why etcd may be stopped.
func (s survivors) refuseServing(ctx context.Context, own *host.Workload, d survivor.Source) (string, error) {
	access, err := s.ReadAccess()
	if err != nil {
		return "", err
	}
	access.Timeout = session.SurveyTimeout
	v, err := probe.Look(ctx, access, probe.Options{})
	if err != nil {
		return "", err
	}
	answers := v.Answering()
	if slices.ContainsFunc(answers, func(a *probe.Answer) bool { return a.Leader != 0 }) {
		return "", fail.Refused(errors.New("the quorum is not lost: the cluster has a leader"),
			hint.F("{steward health}"))
	}
	pid, err := disk.Holder(d.Path)
	switch {
	case err != nil || pid == 0 || len(answers) > 0:
		return "No member has a leader", err
	case isSilent(ctx, access.Credentials(), own):
		return "No member answers, although etcd runs", nil
	}
	return "", fail.Refused(fmt.Errorf("an etcd runs on %s, and cannot be asked: %s", d.Path, v.Silence()), d.Stop)
}

// compareStore compares the snapshot with the store. It returns nil without a store, or without backups.
func (s survivors) compareStore(ctx context.Context, r survivor.Result) (h *survivor.History, err error) {
	if s.Config.Store == "" {
		return nil, nil
	}
	stored, ids, err := s.openStore(ctx)
	switch {
	case stored == nil:
		return r.Uncompared(err), ctx.Err()
	case err != nil:
		return nil, err
	}
	return r.Compare(ctx, stored, ids, s.Bars.Update), ctx.Err()
}

// openStore also returns the repository if only the identities are wrong.
func (s survivors) openStore(ctx context.Context) (*repo.Repo, []age.Identity, error) {
	opening, cancel := context.WithTimeout(ctx, storeWithin)
	defer cancel()
	stored, err := s.Repository(opening)
	if err != nil {
		return nil, nil, err
	}
	s.TypedIdentities, err = s.IdentitiesOrAsk(ctx)
	return stored, s.TypedIdentities, err
}

// winner returns the history that is restored; "" if a person has yet to choose.
func (s survivors) winner(h *survivor.History) survivor.Side {
	switch {
	case s.Use != "":
		return s.Use
	case h == nil:
		return survivor.Survivor
	}
	return h.Winner
}

const useHint = "repeat the command with --use survivor or --use store"

// askOne lets a person type one of two words. Anything else aborts.
func (s survivors) askOne(ctx context.Context, question, a, b string) (string, error) {
	word, err := session.Typed(ctx, s.Session, func() (string, error) {
		return term.Ask(s.Stdin, s.Stderr, fmt.Sprintf("%s [%s/%s]", question, a, b))
	})
	if err == nil && word != a && word != b {
		err = fail.New(fail.Failed, errors.New("aborted; nothing was restored"), "")
	}
	return word, err
}

// choosePoint decides which history the plan restores, and whether on this master alone. The survivor's
// becomes a backup, from which all masters rebuild.
func (s survivors) choosePoint(ctx context.Context, r survivor.Result, h *survivor.History) (single bool,
	err error,
) {
	if err := s.Preview(func(p *term.Page) { r.Print(p); h.Print(p); p.Line("") }); err != nil {
		return false, err
	}
	side := s.winner(h)
	if side == "" {
		if !s.Interactive() {
			return false, fail.Refused(
				fmt.Errorf("store and survivor are not proven to be one history: %s", h.Reason), useHint)
		}
		word, err := s.askOne(ctx, "Restore which history?",
			string(survivor.Survivor), string(survivor.Store))
		if side = survivor.Side(word); err != nil {
			return false, err
		}
	}
	if single = s.fresh.Cluster.Single; !s.ByPlan && len(r.Best().Members) > 1 {
		word, err := s.askOne(ctx, "Restore all masters, or this single one?", "all", "single")
		if single = word == "single"; err != nil {
			return false, err
		}
	}
	if side == survivor.Survivor {
		if err := s.Confirm(ctx, "Store the snapshot as a backup?"); err != nil {
			return false, err
		}
		m, err := session.ImportFile(ctx, s.Session, backup.ImportOptions{File: r.File, Survivor: true})
		if err != nil {
			return false, err
		}
		s.fresh.At, s.fresh.Cluster.OfSurvivor = point.Point{ID: m.ID}, true
		s.Note("stored as backup %s", m.ID)
	}
	return single, nil
}

// next returns the commands that restore the snapshot on this machine.
func (s survivors) next(r survivor.Result) (all []string) {
	add := func(args ...string) { all = append(all, hint.Command{Words: args}.String()) }
	place := session.RestorePlace(s.Session, s.machine)
	for _, m := range r.Best().Members {
		if place.Name == "" && m.Name == r.Best().Name && len(m.PeerURLs) > 0 {
			place.Name, place.PeerURL = m.Name, m.PeerURLs[0]
		}
	}
	if place.DataDir == "" && len(s.machine.Etcds) == 0 {
		place.DataDir = dataDirOf(r.Best())
	}
	dirs, start := []string{cmp.Or(place.DataDir, "/var/lib/etcd"), ""}, []string(nil)
	if own, err := s.machine.Etcd(s.EtcdName()); err == nil {
		dirs[1], _ = own.WALDir()
		switch own.Kind {
		case host.StaticPod:
			start = []string{"mv", own.Parked, own.Manifest}
		case host.Unit: // systemd may start it again after a crash
			add("systemctl", "stop", own.Unit)
			start = []string{"systemctl", "start", own.Unit}
		case host.Container:
			add(own.Runtime, "stop", own.Name)
			start = []string{own.Runtime, "start", own.Name}
		}
	}
	if k0s := s.machine.Controller(); k0s != nil {
		all, start = k0s.ResetFailed().Lines(), []string{"k0s", "start"}
	}
	for _, args := range asideCommands(dirs, disk.AsideSuffix(time.Now())) {
		add(args...)
	}
	var args []string
	if name := s.EtcdName(); name != "" {
		args = []string{"--etcd", name}
	}
	if restore.EtcdHere(s.machine, s.EtcdName(), "") != nil { // then it knows the rest
		args = append(args, "--single")
	} else {
		name, url := cmp.Or(place.Name, "NAME"), cmp.Or(place.PeerURL, "https://ADDRESS:2380")
		args = append(args, "--data-dir", dirs[0], "--name", name, "--initial-cluster", name+"="+url,
			"--initial-advertise-peer-urls", url)
	}
	args = append(args, s.StoreArgs()...) // so that the store knows of the restore, and sees no break
	all = append(all, hint.F("{steward restore data-dir --from-file %s %s}", r.File, args).String())
	if !slices.Contains(start, "") && start != nil {
		add(start...)
	}
	return all
}

// dataDirOf returns the data directory that a survivor was read from; "" if that was a file.
func dataDirOf(d *survivor.Directory) string {
	dir, err := filepath.Abs(d.Path)
	if err != nil || d.Archived {
		return ""
	}
	if disk.Exists(filepath.Join(dir, "snap")) { // its subdirectory member was named
		return filepath.Dir(dir)
	}
	return dir
}

// asideCommands returns what moves the data of these directories away. Some may be missing, or "".
func asideCommands(dirs []string, suffix string) (all [][]string) {
	for _, dir := range dirs {
		if dir == "" || disk.Below(dirs[0], dir) != "" {
			continue
		}
		dir, err := disk.FollowLinks(dir)
		if err != nil {
			continue
		}
		if d, err := disk.Inspect(dir); err == nil && d.Exists && !d.Empty {
			all = append(all, d.AsideCommands(suffix)...)
		}
	}
	return all
}

// answerNext prints the result, and the commands that restore the history that wins.
func (s survivors) answerNext(r survivor.Result, h *survivor.History) error {
	steward := func(t hint.Text) string { return s.Complete(hint.F("{%s %s}", t, s.CommonArgs())).String() }
	side, fromStore := s.winner(h), steward(hint.F("{steward restore plan}"))
	if s.machine.Controller() != nil {
		fromStore = steward(hint.F("{steward recover --use store}"))
	}
	next := []string{} // a script must not pick a side of a fork
	if side == survivor.Store {
		next = []string{fromStore}
	} else if side != "" || h.Relation != survivor.Forked {
		next = s.next(r)
	}
	s.Warn("%s has the cluster's secrets in plain text; remove it after the restore", r.File)
	return s.Answer(struct {
		survivor.Result
		History *survivor.History `json:"history,omitempty"`
		Next    []string          `json:"next"`
	}{r, h, next}, func(p *term.Page) {
		r.Print(p)
		h.Print(p)
		section := func(title string, commands ...string) {
			p.Line("")
			p.Line("%s", title)
			for _, line := range commands {
				p.Line("  %s", line)
			}
		}
		if len(next) == 0 {
			section("To choose, " + useHint + ".")
			return
		}
		if side != survivor.Store {
			section("Once etcd is stopped on all members, restore a cluster of one here:", next...)
			if s.machine.Controller() != nil {
				section("Then on each other controller, one by one, for the steps with which it joins:", "steward recover")
			} else if s.Config.Store != "" {
				section("Or restore it on several masters, as a backup with the ID that the first command prints:",
					steward(hint.F("{steward backup create --from-file %s}", r.File)),
					steward(hint.F("{steward restore plan --id ID}")))
			} else if len(s.machine.Etcds) > 0 {
				section("Or do all that with one command, which also says how the others join:",
					steward(hint.F("{steward restore plan --from-file %s}", r.File)))
			}
		}
		if side != survivor.Survivor {
			section("To restore the store's history instead of this file:", fromStore)
		}
	})
}
