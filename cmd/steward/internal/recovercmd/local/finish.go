package local

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"etcd-steward/backup/timeline"
	"etcd-steward/backup/trust"
	"etcd-steward/cmd/internal/health/diagnosis"
	"etcd-steward/cmd/internal/setup"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/cmd/steward/internal/membercmd"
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
	case PrintCard:
		return j.setup(ctx, "--card")
	case PrintCode:
		return j.ask(ctx, j.Call.Inherit([]string{"plan", "code", "-o", "json", "--", j.Plan}))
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
		return Outcome{}, noteFormer(j.Call, j.Members)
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
		out.Replaces, out.IsNewHost = marksOf(j.Call).read(lostMark)
		out.Hostname = command.Hostname()
		return out, err
	case ForgetMark:
		return Outcome{}, marksOf(j.Call).forget()
	}
	return Outcome{}, fmt.Errorf("this release has no task %q", j.Task)
}

// restartKubelet empties its caches, which are of the data that was replaced. It also ends the pauses between
// the starts of an API server that has failed without its etcd.
func (j *job) restartKubelet(ctx context.Context) error {
	m := j.Call.Machine()
	err := install.RestartKubelet(ctx, m, j.Call.Note)
	if err != nil {
		return err
	}
	_, hadStray := marksOf(j.Call).read(strayMark)
	for _, w := range m.Part("kube-apiserver") {
		if hadStray { // its cache would go on from that etcd's revision, and lack everything before
			j.Call.Note("restarting %s", w.Label())
			err = control.New(m).Relaunch(ctx, w, j.Call.Note, nil)
		}
		if err != nil {
			return err
		}
		var gate host.ReadyPoller
		began := time.Now()
		err = wait.Retry{
			Every: time.Second, Limit: readyWithin,
			Report: func(why error) { j.Call.Note("waiting for %s: %v", w.Label(), why) },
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
	a := marksOf(j.Call).newAddress()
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
	words := []string{"kube", "verify"}
	if s.Config.Store == "" {
		words = append(words, flag("--store", planner.LastLocalStore(s.StateDir()))...)
		keys, _ := marksOf(j.Call).read(keysMark)
		j.secrets.Loan.FileKeys = []byte(keys)
	}
	return out, j.steward(ctx, words)
}

// enroll starts stewardd. With a join code it also runs on a master whose daemon has the former one.
func (j *job) enroll(ctx context.Context) (out Outcome, err error) {
	s, err := j.Session()
	if err != nil {
		return out, err
	}
	j.Call.Note("starting stewardd, and waiting for a proven backup")
	if membercmd.FindDaemonTask(ctx, s).ByHand {
		return out, setup.StartDaemon(ctx)
	}
	// Until a moved cluster has joined the roster, setup cannot tell it from a stray one beside the
	// old cluster.
	err = wait.Retry{
		Every: 20 * time.Second, Limit: timeline.LiveGrace + time.Minute, FirstReport: time.Nanosecond,
		Report: func(error) {
			j.Call.Note("waiting until the old cluster has stored nothing for %v", timeline.LiveGrace)
		},
	}.Do(ctx, func() (final bool, err error) {
		out, err = j.setUpDaemon(ctx)
		return !errors.Is(err, timeline.ErrStray), err
	})
	// On a store without a roster, the masters of one restore all begin as the first one.
	if errors.Is(err, setup.ErrSetUpMeanwhile) {
		page := s.Page()
		page.Line("[ ] Another master has printed the new join code. Give it to %s, by typing there:",
			command.Hostname())
		page.Line("      %s", hint.F("{steward setup --join}").Elsewhere())
		return Outcome{Left: page.String()}, nil
	}
	return out, err
}

func (j *job) setUpDaemon(ctx context.Context) (out Outcome, err error) {
	f := j.Call.Flags
	login := j.Call.Repeat(&f.User, &f.PasswordFile, &f.CACert, &f.Cert, &f.Key)
	words := slices.Concat([]string{"--yes"}, j.Call.StoreArgs(), login)
	if j.Task == NewCode {
		words = append(words, "--new-code")
	}
	code, err := j.secretFlag("--code-file", j.secrets.JoinCode)
	if err != nil {
		return out, err
	}
	if code != nil {
		words = append(words, "--join")
	}
	var keys []string
	if k := j.secrets.DaemonKeys; k.ID != "" {
		keys, err = j.secretFlag("--s3-keys-file", k.ID+"\n"+k.Secret+"\n")
	}
	if err != nil {
		return out, err
	}
	// setup would give the daemon any keys that it finds, also those that can read backups.
	err = withKeys(Secrets{}, func() (err error) {
		out, err = j.setup(ctx, slices.Concat(words, code, keys)...)
		return err
	})
	return out, err
}

// setup runs `steward setup`, which inherits no flag, since it would make that permanent.
func (j *job) setup(ctx context.Context, flags ...string) (Outcome, error) {
	return j.ask(ctx, append([]string{"setup", "-o", "json"}, flags...))
}

// ask runs a command that answers in JSON. It can have an answer and an error: a new join code must not be
// lost.
func (j *job) ask(ctx context.Context, args []string) (out Outcome, err error) {
	var answer bytes.Buffer
	err = j.execute(ctx, &answer, args)
	if answer.Len() == 0 {
		return out, err
	}
	unreadable := json.Unmarshal(answer.Bytes(), &out)
	if unreadable != nil {
		return out, fmt.Errorf("read the answer of a step: %w", unreadable)
	}
	return out, err
}

func (j *job) handOver(ctx context.Context) (Outcome, error) {
	s, err := j.Session()
	if err != nil {
		return Outcome{}, err
	}
	page, unprotected := s.Page(), s.Page()
	printUnprotected(s, unprotected)
	left, isRestore := marksOf(j.Call).read(leftMark)
	if isRestore {
		return Outcome{Left: left, Unprotected: unprotected.String()}, nil
	}
	a := marksOf(j.Call).newAddress()
	if a != nil {
		a.printTasks(ctx, page)
	}
	membercmd.FindMachineTasks(s).PrintItems(page)
	if by, _ := marksOf(j.Call).read(changedMark); by == byRejoin {
		page.Line("[ ] In a week, remove the old data on %s. This lists it:", command.Hostname())
		page.Line("      %s", hint.F("{steward health}").Elsewhere())
	}
	left, _ = marksOf(j.Call).read(taskMark)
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
	lost := lostKeys(pins, j.Replaces, j.IsNameInUse || j.Replaces == command.Hostname())
	if len(lost) == 0 {
		return errors.New("the roster has no earlier key of that host")
	}
	for _, pin := range lost {
		code, err := j.secretFlag("--join-code-file", j.secrets.JoinCode)
		if err == nil {
			err = j.steward(ctx, []string{"backup", "trust", "revoke", pin.Host, pin.Key.String()}, code...)
		}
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
