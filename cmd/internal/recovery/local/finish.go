package local

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"etcd-steward/backup/timeline"
	"etcd-steward/backup/trust"
	"etcd-steward/cmd/internal/health/diagnosis"
	"etcd-steward/cmd/internal/operation/backups"
	"etcd-steward/cmd/internal/operation/enroll"
	"etcd-steward/cmd/internal/operation/plans"
	"etcd-steward/cmd/internal/operation/reconcile"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/internal/setup"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/wait"
	"etcd-steward/restore/install"
	"etcd-steward/restore/planner"
)

// readyWithin bounds the wait for an API server after its kubelet was restarted.
const readyWithin = 5 * time.Minute

func (j *job) doTask(ctx context.Context) (Outcome, error) {
	switch j.Task {
	case DryRun:
		return Outcome{}, j.dryRun(ctx, j.call())
	case PrintCard:
		card, err := enroll.Card(ctx, j.Base.Silent())
		return Outcome{Card: card.Card}, err
	case PrintCode:
		return j.planCode(ctx)
	case LendKit:
		loan, err := j.lendKit(ctx)
		return Outcome{Loan: loan}, err
	case CheckKit:
		return j.checkKit(ctx)
	case Clear:
		return Outcome{}, j.clear(ctx)
	case FindPoint:
		return j.findPoint(ctx)
	case ProbeLock:
		return j.probeLock(ctx)
	case NoteFormer:
		return Outcome{}, j.updateFormer(ctx)
	case Restart:
		return Outcome{}, j.restart(ctx)
	case FetchURLs:
		return Outcome{}, j.fetchURLs(ctx)
	case Enroll, NewCode:
		return j.enrollSuccessor(ctx)
	case Revoke:
		return Outcome{}, j.revoke(ctx)
	case Verify:
		return j.verify(ctx)
	case CheckControlPlane:
		return Outcome{Programs: j.lookAtPrograms(ctx)}, ctx.Err()
	case HandOver:
		out, err := j.handOver(ctx)
		out.Replaces, out.IsNewHost = marksOf(j.Base).read(lostMark)
		out.Hostname = session.Hostname()
		return out, err
	case ForgetMark:
		return Outcome{}, marksOf(j.Base).forget()
	}
	return Outcome{}, fmt.Errorf("this release has no task %q", j.Task)
}

// restartKubelet empties its caches, which are of the data that was replaced. It also ends the pauses between
// the starts of an API server that has failed without its etcd.
func (j *job) restartKubelet(ctx context.Context) error {
	m, marks := j.Base.Machine(), marksOf(j.Base)
	isDone := marks.isRestore() && len(m.Part("kube-apiserver")) > 0 && m.KubeletRuns() // by the plan
	if !isDone {
		if err := install.RestartKubelet(ctx, m, j.Base.Note); err != nil {
			return err
		}
	}
	_, hadStray := marks.read(strayMark)
	for _, w := range m.Part("kube-apiserver") {
		var err error
		if hadStray { // its cache would go on from that etcd's revision, and lack everything before
			j.Base.Note("restarting %s", w.Label())
			err = control.New(m).Relaunch(ctx, w, j.Base.Note, nil)
		}
		if err != nil {
			return err
		}
		var gate host.ReadyPoller
		began := time.Now()
		err = wait.Retry{
			Every: time.Second, Limit: readyWithin,
			Report: func(why error) { j.Base.Note("waiting for %s: %v", w.Label(), why) },
			GiveUp: func(why error) error {
				return fail.Hint(fmt.Errorf("%s is not ready after %v: %w", w.Label(), readyWithin, why),
					hint.F("check its log (journalctl, or /var/log/pods), then: {steward recover}"))
			},
		}.Do(ctx, func() (bool, error) {
			if crash := diagnosis.PodKeepsCrashing(ctx, m, w, began); crash != nil {
				return true, fail.New(fail.Wanting,
					fmt.Errorf("etcd is sound, and must not be restored, but %s: %s", crash.Text, crash.Output),
					hint.F("correct that in %s, then: {steward recover}", crash.File))
			}
			return false, gate.Ask(ctx, m, w)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// verify checks Kubernetes. A restore without a store has its point in a directory of this machine.
func (j *job) verify(ctx context.Context) (out Outcome, err error) {
	a := marksOf(j.Base).newAddress()
	if a != nil {
		out.Checked, err = j.checkControlPlane(ctx, change{began: a.Began})
		return out, err
	}
	if j.HasMoved { // the full check would wait for the workers, which need a person first
		out.Checked, err = j.checkControlPlane(ctx, change{began: time.Now(), isRestore: true})
		return out, err
	}
	s, err := j.Session()
	if err != nil {
		return out, err
	}
	c := call{Operation: reconcile.Operation, run: func(ctx context.Context, s *session.Session) error {
		return reconcile.Verify(ctx, s, reconcile.Request{Options: reconcile.NewOptions()})
	}}
	if dir := planner.LastLocalStore(s.StateDir()); s.Config.Store == "" && dir != "" {
		c.flags = append(c.flags, session.Store.To(dir))
		keys, _ := marksOf(j.Base).read(keysMark)
		j.secrets.Loan.FileKeys = []byte(keys)
	}
	return out, j.take(ctx, c)
}

// startDaemon starts stewardd. With a join code it also runs on a master whose daemon has the former one.
func (j *job) startDaemon(ctx context.Context) (out Outcome, err error) {
	s, err := j.Session()
	if err != nil {
		return out, err
	}
	j.Base.Note("starting stewardd, and waiting for a proven backup")
	if plans.FindDaemonTask(ctx, s).ByHand {
		return out, setup.StartDaemon(ctx)
	}
	// Until a moved cluster has joined the roster, setup cannot tell it from a stray one beside the
	// old cluster.
	err = wait.Retry{
		Every: 20 * time.Second, Limit: timeline.LiveGrace + time.Minute, FirstReport: time.Nanosecond,
		Report: func(error) {
			j.Base.Note("waiting until the old cluster has stored nothing for %v", timeline.LiveGrace)
		},
	}.Do(ctx, func() (final bool, err error) {
		out, err = j.setUpDaemon(ctx)
		return !errors.Is(err, timeline.ErrStray), err
	})
	// On a store without a roster, the masters of one restore all begin as the first one.
	if errors.Is(err, setup.ErrSetUpMeanwhile) {
		page := s.Page()
		page.Line("[ ] Another master has printed the new join code. Give it to %s, by typing there:",
			session.Hostname())
		page.Line("      %s", hint.F("{steward setup --join}").Elsewhere())
		return Outcome{Left: page.String()}, nil
	}
	return out, err
}

func (j *job) setUpDaemon(ctx context.Context) (out Outcome, err error) {
	o := enroll.Options{NewCode: j.Task == NewCode, Join: j.secrets.JoinCode != "", Keys: j.secrets.DaemonKeys, IsRecovery: true}
	if o.Join {
		o.JoinCode = new(setup.JoinCode)
		if *o.JoinCode, err = setup.ParseJoinCode(j.secrets.JoinCode); err != nil {
			return out, err
		}
	}
	// Setup makes its flags permanent, so it inherits only those that lead to the store and to etcd.
	inherited := session.Shared{Flags: session.Flags{Yes: true, StateDir: j.Base.Flags.StateDir}}
	inherited.Line = j.Base.Shared().Line.Only(func(f session.Flag) bool {
		return f.FindsStore() ||
			slices.ContainsFunc(logins, func(of session.Setting) bool { return of.Flag == f.Name })
	})
	flags := []session.Flag{session.Switch("join", o.Join), session.Switch("new-code", o.NewCode)}
	err = j.setup(ctx, inherited, flags, func(ctx context.Context, s *session.Session) error {
		result, err := enroll.SetUp(ctx, s, o)
		out.JoinCode, out.Card = result.Code, result.Card
		return err
	})
	return out, err
}

var logins = []session.Setting{session.User, session.PasswordFile, session.CACert, session.Cert, session.Key}

// setup calls an operation of package enroll, which asks nothing.
func (j *job) setup(ctx context.Context, inherited session.Shared, flags []session.Flag,
	run func(context.Context, *session.Session) error,
) error {
	c := call{enroll.Operation, nil, flags, run}
	s := j.sessionOf(c, inherited)
	s.Unattended()
	return j.execute(ctx, s, c)
}

func (j *job) planCode(ctx context.Context) (Outcome, error) {
	s, err := j.Session()
	if err != nil {
		return Outcome{}, err
	}
	code, err := plans.FindCode(ctx, s, j.Plan)
	if err != nil {
		return Outcome{}, err
	}
	return Outcome{PlanCode: code.Code}, nil
}

func (j *job) handOver(ctx context.Context) (Outcome, error) {
	s, err := j.Session()
	if err != nil {
		return Outcome{}, err
	}
	page, unprotected := s.Page(), s.Page()
	printUnprotected(s, unprotected)
	left, isRestore := marksOf(j.Base).read(leftMark)
	if isRestore {
		shareFormer(ctx, s, true)
		return Outcome{Left: left, Unprotected: unprotected.String()}, nil
	}
	a := marksOf(j.Base).newAddress()
	if a != nil {
		a.printTasks(ctx, page)
	}
	plans.FindMachineTasks(s).PrintItems(page)
	if by, _ := marksOf(j.Base).read(changedMark); by == byRejoin {
		page.Line("[ ] In a week, remove the old data on %s. This lists it:", session.Hostname())
		page.Line("      %s", hint.F("{steward health}").Elsewhere())
	}
	left, _ = marksOf(j.Base).read(taskMark)
	return Outcome{Left: left + page.String(), Unprotected: unprotected.String()}, nil
}

// revoke ends the trust in the keys of the lost host.
func (j *job) revoke(ctx context.Context) error {
	if j.secrets.JoinCode == "" {
		return errors.New("no join code was typed")
	}
	pins, err := j.rosterHosts(ctx)
	if err != nil {
		return err
	}
	lost := lostKeys(pins, j.Replaces, j.IsNameInUse || j.Replaces == session.Hostname())
	if len(lost) == 0 {
		return errors.New("the roster has no earlier key of that host")
	}
	for _, pin := range lost {
		o := backups.RevokeOptions{Host: pin.Host, Key: pin.Key.String(), JoinCode: &j.secrets.JoinCode}
		err := j.take(ctx, call{
			backups.RevokeOperation,
			[]string{o.Host, o.Key},
			nil,
			func(ctx context.Context, s *session.Session) error { return backups.Revoke(ctx, s, o) },
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// lostKeys returns a host's keys in the roster. If a present master has that name, the last one is its own.
func lostKeys(roster []trust.Pin, host string, isNameInUse bool) []trust.Pin {
	keys := slices.DeleteFunc(slices.Clone(roster), func(p trust.Pin) bool { return p.Host != host })
	if isNameInUse {
		return keys[:max(0, len(keys)-1)]
	}
	return keys
}
