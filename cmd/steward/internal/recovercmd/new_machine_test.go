package recovercmd

import (
	"context"
	"errors"
	"slices"
	"testing"

	"etcd-steward/cmd/internal/operation/restores"
	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/cmd/internal/recovery/local"
	"etcd-steward/cmd/internal/recovery/remote"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/fail"
)

// A store without a lock restores one member, whatever further addresses its map has.
func TestMembersIn(t *testing.T) {
	t.Parallel()
	if n := membersIn([]string{"m1=n1@10.1.0.11", "10.0.0.100=10.1.0.100"}); n != 1 {
		t.Errorf("got %d members, want 1", n)
	}
}

type recordingWorker struct {
	remote.Worker
	actions []recovery.Action
	tasks   []local.Task
	secrets local.Secrets
}

func (w *recordingWorker) Do(_ context.Context, step local.Step, secrets local.Secrets,
	_ func(restores.OpenPlan),
) (local.Outcome, error) {
	w.actions, w.tasks, w.secrets = append(w.actions, step.Action), append(w.tasks, step.Task), secrets
	return local.Outcome{}, nil
}

// A master in --gone takes no part in the restore, so nothing may be installed there.
func TestGoneMasterGetsNoCard(t *testing.T) {
	t.Parallel()
	staying, gone := &recordingWorker{}, &recordingWorker{}
	unconfigured := recovery.Master{CardUnwritten: true}
	r := &run{wishes: recovery.Wishes{Gone: []string{"m2"}}, masters: []*master{
		{call: silent, Worker: staying, name: "m1", facts: unconfigured},
		{call: silent, Worker: gone, name: "m2", facts: unconfigured},
	}}
	restore := recovery.Choice{Order: recovery.Order{Action: recovery.Restore}, On: []string{"m1"}}
	if err := r.prepareMachines(t.Context(), restore); err != nil {
		t.Fatal(err)
	}
	if !slices.Equal(staying.actions, []recovery.Action{recovery.ApplyCard}) || len(gone.actions) > 0 {
		t.Errorf("m1 got %v and m2 got %v, want the card on m1 alone", staying.actions, gone.actions)
	}
}

// A master was looked at while the store had no roster. Since then, another master of the run has made one.
func TestLaterMasterGetsTheNewCode(t *testing.T) {
	t.Parallel()
	w, r := &recordingWorker{}, &run{}
	r.report.JoinCode, r.secrets.joinCode = "new", "new"
	m := &master{call: silent, Worker: w, name: "m2"}
	m.facts.Unfinished.DaemonDown = true
	if err := r.startDaemons(t.Context(), []*master{m}); err != nil || w.secrets.JoinCode != "new" {
		t.Errorf("m2 got the code %q: %v", w.secrets.JoinCode, err)
	}
}

// A lateWorker is on a master whose store gets its first roster between the look and the setup.
type lateWorker struct{ recordingWorker }

func (w *lateWorker) Look(context.Context, local.Secrets) (m recovery.Master, _ error) {
	m.Unfinished.DaemonDown, m.Unfinished.NeedsCode = true, true
	return m, nil
}

func (w *lateWorker) Do(_ context.Context, _ local.Step, secrets local.Secrets, _ func(restores.OpenPlan),
) (local.Outcome, error) {
	if w.secrets = secrets; secrets.JoinCode == "" {
		return local.Outcome{}, fail.Refused(errors.New("already set up"), "join")
	}
	return local.Outcome{}, nil
}

func TestRosterStoredAfterTheLook(t *testing.T) {
	t.Parallel()
	w, r := &lateWorker{}, &run{options: &options{}}
	r.secrets.joinCode = "typed"
	m := &master{call: silent, Worker: w, name: "m2"}
	m.facts.Unfinished.DaemonDown = true
	if err := r.startDaemons(t.Context(), []*master{m}); err != nil || w.secrets.JoinCode != "typed" {
		t.Errorf("m2 got the code %q: %v", w.secrets.JoinCode, err)
	}
}

// A person who has answered "lost" at the start is not asked again, and the code is replaced only once.
func TestCodeLostEarly(t *testing.T) {
	t.Parallel()
	w, r := &recordingWorker{}, &run{options: &options{}, isCodeLost: true}
	m := &master{call: silent, Worker: w, name: "m2"}
	m.facts.Unfinished.DaemonDown, m.facts.Unfinished.NeedsCode = true, true
	for range 2 {
		if err := r.startDaemons(t.Context(), []*master{m}); err != nil {
			t.Fatal(err)
		}
		r.report.JoinCode, r.secrets.joinCode = "new", "new"
	}
	if want := []local.Task{local.NewCode, local.Enroll}; !slices.Equal(w.tasks, want) {
		t.Errorf("got %v, want %v", w.tasks, want)
	}
}

// silent is the session of a master whose steps warn of nothing.
var silent = session.New(session.Env{})
