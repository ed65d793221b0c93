package tlsway

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"etcd-steward/integration/machines"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/plan"
	"etcd-steward/membership/pki/rollout"
)

// A trial is one plan of an ordeal. Its commands report each point of [plan.Runner.Hook], and wait for the
// answer. All events are handled by the test's goroutine, so a slow handler stops the plan.
type trial struct {
	*ordeal
	plan.Plan
	url, code string
	events    chan func()
	lines     [3]string            // the command line of each machine
	commands  [3]*machines.Process // nil while none runs
	finished  int                  // the number of commands that have ended as they should
	seen      map[string]bool

	// onPoint is called when a point is reached for the first time, and onRepeat each further time.
	onPoint, onRepeat func(point)
	// onExit reports whether the machine has finished. The default requires success.
	onExit func(machine int, code fail.Code, text string) bool
}

// A point is a moment of a step at which a command waits.
type point struct {
	machine int
	moment  string
	step    plan.Step
	release func() // lets the command continue before the handler returns
}

func (p point) String() string { return p.moment + " " + p.step.Name }

// openTrial starts the writer and the commands of a plan. They make no step before await.
func (o *ordeal) openTrial(kind, flags string) *trial {
	tr := &trial{
		ordeal: o, events: make(chan func()), seen: map[string]bool{},
		onPoint: func(point) {}, onRepeat: func(point) {},
	}
	tr.onExit = tr.wantSuccess
	tr.listen()
	o.writeAs(o.reader)
	command := rollout.Command(kind)
	if kind != rollout.RotateLeaf {
		flags += " --observe 2s"
	}
	if kind == rollout.RotateCA {
		flags += " --ca new-ca --confirm trust --confirm certificates --confirm rollback"
	}
	tr.lines[0] = command.String() + " --identity key.txt" + flags
	tr.startCommand(0)
	first := &run{way: o.way, commands: tr.commands[:1]}
	tr.code = first.awaitText(`asks for this code: (\S+)`)[1]
	id := first.awaitText(command.String() + ` (` + regexp.QuoteMeta(kind) + `-\S+)`)[1]
	shown := o.net.Machines[0].Must(o.t, "steward", "plan", "show", id, "-o", "json")
	must(o.t, json.Unmarshal([]byte(shown), &tr.Plan))
	for i := 1; i < len(tr.lines); i++ {
		tr.lines[i] = command.String() + " " + id
		tr.startCommand(i)
	}
	return tr
}

// listen turns the reports of the commands into events.
func (tr *trial) listen() {
	l, err := net.Listen("tcp", tr.net.HostIP+":0")
	must(tr.t, err)
	report := func(_ http.ResponseWriter, r *http.Request) {
		text, released := r.FormValue("point"), make(chan struct{})
		if !strings.Contains(text, "-") { // it belongs to no step
			return
		}
		machine, _ := strconv.Atoi(r.FormValue("machine"))
		tr.post(func() { tr.reach(machine, text, sync.OnceFunc(func() { close(released) })) })
		select {
		case <-released:
		case <-r.Context().Done():
		}
	}
	server := &http.Server{Handler: http.HandlerFunc(report), ReadHeaderTimeout: patience}
	go func() { _ = server.Serve(l) }()
	tr.t.Cleanup(func() { _ = server.Close() })
	tr.url = "http://" + l.Addr().String()
}

func (tr *trial) post(event func()) {
	select {
	case tr.events <- event:
	case <-tr.t.Context().Done():
	}
}

func (tr *trial) postAfter(d time.Duration, event func()) {
	time.AfterFunc(d, func() { tr.post(event) })
}

func (tr *trial) reach(machine int, text string, release func()) {
	defer release()
	cut := strings.LastIndex(text, " ")
	step, _ := tr.Step(text[cut+1:])
	p := point{machine, text[:cut], step, release}
	if tr.seen[text] {
		tr.onRepeat(p)
		return
	}
	if tr.seen[text] = true; p.moment == "before do" || p.moment == "before undo" {
		tr.logf("%v", p)
	}
	tr.followPlan(p)
	tr.onPoint(p)
}

func (tr *trial) startCommand(machine int) {
	p := tr.net.Machines[machine].Exec(tr.t, append([]string{
		"env", "-C", "/root", "STEWARD_PLAN_CODE=" + tr.code,
		fmt.Sprintf("STEWARD_TEST_REPORT_TO=%s/?machine=%d", tr.url, machine),
	}, strings.Fields("mortal-"+tr.lines[machine]+" --yes")...)...)
	tr.commands[machine] = p
	go func() {
		<-p.Done()
		tr.post(func() { tr.noteExit(machine, p) })
	}()
}

func (tr *trial) noteExit(machine int, p *machines.Process) {
	for line := range strings.Lines(p.Tail(1 << 20)) {
		if strings.Contains(line, "may fail") || strings.Contains(line, "canary write") {
			tr.logf("m%d had printed: %s", machine+1, line)
		}
	}
	if tr.commands[machine] != p { // it was killed
		return
	}
	tr.commands[machine] = nil
	code := fail.OK
	if exit := new(exec.ExitError); errors.As(p.Err(), &exit) {
		code = fail.Code(exit.ExitCode())
	}
	if tr.onExit(machine, code, p.Tail(1500)) {
		tr.finished++
	}
}

func (tr *trial) wantSuccess(machine int, code fail.Code, text string) bool {
	if code == fail.Wanting {
		tr.t.Errorf("the canary on m%d counted failures", machine+1)
	} else if code != fail.OK {
		tr.t.Fatalf("%s on m%d: exit %d\n%s", tr.lines[machine], machine+1, code, text)
	}
	return true
}

// killCommand returns when the command has released its locks. Process.Kill would wait only for nsenter.
func (tr *trial) killCommand(machine int) {
	tr.net.Machines[machine].Must(tr.t, "pkill", "-KILL", "-x", "mortal-steward")
	<-tr.commands[machine].Done()
	tr.commands[machine] = nil
}

// await handles events until all machines have finished, and checks the phase of the plan.
func (tr *trial) await(want plan.Phase) {
	tr.t.Helper()
	for tr.finished < len(tr.commands) {
		select {
		case event := <-tr.events:
			event()
		case <-time.After(patience):
			tr.t.Fatalf("%s makes no progress", tr.ID)
		}
	}
	var status plan.Status
	shown := tr.net.Machines[0].Run(tr.t.Context(), "steward", "plan", "status", tr.ID, "-o", "json")
	if err := json.Unmarshal([]byte(shown.Stdout), &status); err != nil || status.Phase != want {
		tr.t.Fatalf("%s is not %s: %v", tr.ID, want, shown)
	}
}

// complete runs the plan to its end, and checks its effect.
func (tr *trial) complete() {
	tr.t.Helper()
	var before map[string]string
	if tr.Kind == rollout.RotateLeaf {
		before = tr.serials()
	}
	tr.await(plan.Done)
	if tr.Kind == rollout.RotateCA {
		tr.wantServed(newOnly, oldToNew)
		return
	}
	tr.wantServed(oldOnly, plaintext)
	for at, serial := range tr.serials() {
		if serial == before[at] {
			tr.t.Errorf("%s still serves certificate %s", at, serial)
		}
	}
}

// phases returns the actions of the plan in order, each once.
func (tr *trial) phases() (all []string) {
	for _, s := range tr.Steps {
		if !slices.Contains(all, s.Action) {
			all = append(all, s.Action)
		}
	}
	return all
}

// someStep returns the name of a random step of a phase.
func (tr *trial) someStep(phase string) string {
	steps := slices.DeleteFunc(slices.Clone(tr.Steps), func(s plan.Step) bool { return s.Action != phase })
	return steps[tr.random.IntN(len(steps))].Name
}

func restartsMember(s plan.Step) bool {
	return slices.Contains([]string{
		rollout.ActionServe, rollout.ActionSwitchPeers, rollout.ActionRequire,
		rollout.ActionTrust, rollout.ActionReconnect, rollout.ActionDistrust,
	}, s.Action)
}
