package local

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/cmd/steward/internal/examiner"
	"etcd-steward/cmd/steward/internal/restorecmd"
)

// Do takes a step. opened is called if this machine has made a restore plan, which then waits for others.
func (m *Machine) Do(ctx context.Context, step Step, secrets Secrets, opened func(command.OpenPlan),
) (out Outcome, err error) {
	onlyLook := []Task{FindPoint, PrintCard, CheckKit, ProbeLock, CheckControlPlane}
	m.Changed = m.Changed || !slices.Contains(onlyLook, step.Task)
	m.useCard(secrets)
	j := &job{Machine: m, Step: step, secrets: secrets, opened: opened}
	defer j.closePipes()
	if j.isRoutine() {
		release := j.holdOutput()
		defer func() { release(err) }()
	}
	err = using(secrets, func() (err error) {
		if step.Task != "" {
			out, err = j.doTask(ctx)
			return err
		}
		err = j.do(ctx)
		out.Left = j.left
		return err
	})
	out.Warnings = j.warnings
	return out, err
}

func (j *job) do(ctx context.Context) error {
	switch j.Action {
	case recovery.Start:
		return j.start(ctx)
	case recovery.GiveData:
		return j.giveData()
	case recovery.Stop:
		return j.stop(ctx)
	case recovery.ApplyCard:
		return j.applyCard(ctx)
	case recovery.Renew:
		return j.renew(ctx)
	case recovery.RestoreKit, recovery.Rejoin, recovery.StartAdded, recovery.Resume, recovery.Continue:
		return j.comeBack(ctx)
	case recovery.Survive, recovery.Restore, recovery.Rewind:
		return j.restore(ctx)
	case recovery.Readdress:
		return j.readdress(ctx)
	case recovery.MoveLeader:
		return j.onCluster(ctx, "member", "move-leader", j.Member.ID)
	case recovery.Remove:
		return j.onCluster(ctx, "member", "remove", j.Member.ID)
	case recovery.FreeSpace:
		return j.onCluster(ctx, "nospace")
	case recovery.Disarm:
		return j.onCluster(ctx, "alarm", "disarm")
	case recovery.Adopt:
		return j.onCluster(ctx, "backup", "create", "--adopt")
	case recovery.Accept:
		return j.accept()
	default:
		return fmt.Errorf("this release has no step %q", j.Action)
	}
}

// flag returns nothing for an empty value. It is one word, so that no value can become a flag.
func flag(name string, values ...string) []string {
	value := strings.Join(values, ",")
	if value == "" {
		return nil
	}
	return []string{name + "=" + value}
}

// onCluster runs a command on the side that is kept. This machine's own etcd may be on another one.
func (j *job) onCluster(ctx context.Context, words ...string) error {
	// Another master may have supplied these, and must not be able to pass a flag.
	if strings.HasPrefix(j.Member.Name, "-") || strings.HasPrefix(j.Member.PeerURL, "-") ||
		strings.HasPrefix(j.Member.ID, "-") {
		return fmt.Errorf("%q is no valid member", j.Member.Label())
	}
	return j.steward(ctx, slices.Concat(words, flag("--endpoints", j.Endpoints...)))
}

func (j *job) accept() error {
	s, err := j.Session()
	if err != nil {
		return err
	}
	m := s.Machine()
	e, err := m.Named(s.EtcdName())
	if err != nil {
		return err
	}
	return examiner.FoundingOf(m, e).Accept(s.StateDir())
}

func (j *job) applyCard(ctx context.Context) error {
	card, err := j.secretFlag("--from-card", j.Card)
	if err != nil {
		return err
	}
	j.Call.Note("writing the settings of the recovery card")
	j.Call.Sources.Card = nil // setup must see the machine as it is
	if _, err = j.setup(ctx, card...); err != nil {
		return err
	}
	return NoteCard(j.Call)
}

// NoteCard marks a machine that has got its settings from a card, so that `steward recover` finishes it.
func NoteCard(c *command.Call) error {
	err := marksOf(c).write(emptyMark, "")
	if _, isChanged := marksOf(c).read(changedMark); err != nil || isChanged {
		return err
	}
	return marksOf(c).noteChange(byCard)
}

func (j *job) renew(ctx context.Context) error {
	words, m := []string{"tls", "recover"}, j.Call.Machine()
	if m.Kubelet != nil || len(m.Parts) > 0 {
		words = append(words, "--kubernetes")
	}
	return j.steward(ctx, words)
}

// comeBack takes a step after which this machine's kubelet and daemon need attention.
func (j *job) comeBack(ctx context.Context) error {
	by := byOther
	before, _ := marksOf(j.Call).read(changedMark)
	resumesRejoin := j.Action == recovery.Resume && before == byRejoin
	switch {
	case j.Action == recovery.Rejoin, j.Action == recovery.StartAdded, resumesRejoin:
		by = byRejoin
	case j.Action == recovery.Continue && j.Plan != "":
		by = j.Plan
	}
	err := errors.Join(j.noteEmpty(), marksOf(j.Call).noteChange(by))
	if err == nil && j.Leave != "" {
		err = marksOf(j.Call).write(taskMark, j.Leave)
	}
	if err != nil {
		return err
	}
	code, err := j.secretFlag("--code-file", j.secrets.PlanCode)
	switch {
	case err != nil:
		return err
	case j.Action == recovery.RestoreKit:
		return j.steward(ctx, slices.Concat([]string{"restore", "kit"}, j.KitFlags))
	case j.Action == recovery.Rejoin:
		return j.rejoin(ctx)
	case j.Action == recovery.StartAdded:
		return j.startAdded(ctx)
	case j.Action == recovery.Continue:
		words := slices.Concat([]string{"restore", "run"}, flag("--without", j.Gone...), j.KitFlags)
		return j.steward(ctx, words, code...)
	case strings.HasPrefix(j.Plan, "-"):
		return fmt.Errorf("%q is no plan", j.Plan)
	case j.Member != recovery.Member{}:
		return j.steward(ctx, []string{"member", "join", j.Plan}, code...)
	}
	return j.steward(ctx, []string{"plan", "run", j.Plan})
}

// clear sets the data of a package's etcd aside. A person has agreed to that.
func (j *job) clear(ctx context.Context) error {
	s, err := j.Session()
	if err != nil {
		return err
	}
	if s.Machine().HasMember() {
		return errors.New("etcd has got settings meanwhile, and was left as it is")
	}
	return errors.Join(j.noteEmpty(), restorecmd.SetDataAside(ctx, s))
}

func (j *job) rejoin(ctx context.Context) error {
	err := j.clearWay(ctx)
	if err != nil {
		return err
	}
	words := []string{"member", "add", j.Member.Name, j.Member.PeerURL}
	if j.Member.ID != "" {
		words = slices.Concat([]string{"member", "replace", j.Member.ID}, flag("--name", j.Member.Name),
			flag("--peer-url", j.Member.PeerURL))
	}
	if j.SetAside {
		words = append(words, "--set-aside")
	}
	return j.onCluster(ctx, append(words, flag("--force", j.Reason)...)...)
}

func (j *job) restore(ctx context.Context) error {
	words := []string{"restore", "plan"}
	if j.Action == recovery.Survive {
		words = slices.Concat([]string{"restore", "survivor", "--plan"}, flag("--force", j.Reason), flag("--use", j.Use))
	}
	if j.Action == recovery.Rewind {
		words = append(words, j.PointFlags...)
	}
	if j.Wide {
		words = append(words, "--output=wide")
	}
	var members []string
	for _, m := range j.Members {
		members = append(members, m.Name+"="+m.PeerURL)
	}
	if len(members) == 1 {
		words = append(words, "--single")
	} else {
		words = append(words, flag("--members", members...)...)
	}
	err := j.noteEmpty()
	if err == nil && j.StopFirst {
		err = j.stop(ctx)
	}
	if err != nil {
		return err
	}
	return j.steward(ctx, slices.Concat(words, flag("--gone", j.Gone...), flag("--timeline", j.Timeline), j.KitFlags))
}
