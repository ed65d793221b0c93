package diagnosis

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/term"
	"etcd-steward/internal/wait"
)

const apiServer = "kube-apiserver"

// controlPlanePrograms are in the order in which they need each other.
var controlPlanePrograms = []string{apiServer, "kube-controller-manager", "kube-scheduler"}

// A ProgramResult is the result for one program of the control plane.
type ProgramResult struct {
	Name  string       `json:"name"`
	State ProgramState `json:"state"`
	// Cause says why it fails, or could not be checked.
	Cause *host.Cause `json:"cause,omitempty"`
}

// HasControlPlane reports whether a machine has the manifest of any program, even one that cannot be read.
func HasControlPlane(m *host.Machine) bool {
	return slices.ContainsFunc(controlPlanePrograms, func(name string) bool {
		return podOf(m, name) != nil || brokenManifest(m, name) != nil
	})
}

// podOf returns nil unless a program is a static pod.
func podOf(m *host.Machine, program string) *host.Workload {
	for _, w := range m.Part(program) {
		if w.Kind == host.StaticPod {
			return w
		}
	}
	return nil
}

func brokenManifest(m *host.Machine, program string) *host.Problem {
	i := slices.IndexFunc(m.Problems, func(p host.Problem) bool {
		isOwn := path.Dir(p.Path) == m.Manifests && strings.HasPrefix(path.Base(p.Path), program+".")
		return isOwn && !errors.Is(p.Err, fs.ErrPermission) // the kubelet is root
	})
	if i < 0 {
		return nil
	}
	return &m.Problems[i]
}

// manifestFault returns nil unless a master lacks a program's pod because of its manifest.
func manifestFault(m *host.Machine, name string) *host.Cause {
	switch broken := brokenManifest(m, name); {
	case podOf(m, name) != nil || m.Owner != nil || !HasControlPlane(m):
	case broken != nil:
		return &host.Cause{
			Kind: host.OfSurroundings, Holds: true, Text: "the manifest of " + name + " cannot be read",
			Output: term.Clean(broken.Err.Error()), File: broken.Path, Remedy: []hint.Text{hint.Plain("correct this file")},
		}
	case name == apiServer && len(m.Part(name)) == 0 && len(m.Missed) == 0 && !m.Runs(name):
		return &host.Cause{
			Kind: host.OfSurroundings, Holds: true, Text: name + " has no manifest, and does not run",
			Remedy: []hint.Text{hint.F("put its manifest back into %s", m.Manifests)},
		}
	}
	return nil
}

// CheckControlPlane waits for each program that is starting. etcd has served since a time.
// say reports a wait.
func CheckControlPlane(ctx context.Context, m *host.Machine, since time.Time, say func(string, ...any),
) (all []ProgramResult) {
	l := controlPlaneCheck{control: control.New(m), began: time.Now(), back: since, say: say}
	for _, name := range controlPlanePrograms {
		p := ProgramResult{
			Name: name, State: ProgramUnseen, Cause: &host.Cause{Text: "the API server does not work"},
		}
		if len(all) == 0 || all[0].State != ProgramFails {
			p = l.program(ctx, name)
		}
		all = append(all, p)
	}
	return all
}

// FailingProgram returns the cause of the first program that is known to fail without any wait; nil if none
// is. etcd has served since a time.
func FailingProgram(ctx context.Context, m *host.Machine, since time.Time) *host.Cause {
	l := controlPlaneCheck{control: control.New(m), began: time.Now().Add(-leastWait), back: since}
	for _, name := range controlPlanePrograms {
		if fault := manifestFault(m, name); fault != nil {
			return fault
		}
		w := podOf(m, name)
		if w == nil || w.Held { // a plan parks manifests on purpose
			continue
		}
		s := l.sight(ctx, w, programFacts{})
		switch s.judge(time.Now(), l.began, l.back) {
		case ProgramFails:
			return l.explain(ctx, w, s)
		case ProgramStarting:
			return nil // the later ones may only be waiting for this one
		case ProgramWorks, ProgramUnseen:
			l.back = latestTime(l.back, s.started)
		}
	}
	return nil
}

// FailingProgramByFiles is [FailingProgram] without any connection.
// It sees faulty manifests and repeated crashes.
func FailingProgramByFiles(ctx context.Context, m *host.Machine, since time.Time) (cause *host.Cause) {
	for _, name := range controlPlanePrograms {
		cause = cmp.Or(cause, manifestFault(m, name))
		if w := podOf(m, name); cause == nil && w != nil {
			cause = PodKeepsCrashing(ctx, m, w, since)
		}
	}
	return cause
}

// PodKeepsCrashing returns nil unless a static pod is known to keep crashing, although etcd has served since
// a time. It opens no connection.
func PodKeepsCrashing(ctx context.Context, m *host.Machine, w *host.Workload, since time.Time,
) *host.Cause {
	l := controlPlaneCheck{control: control.New(m)}
	if w.Kind != host.StaticPod || m.PodProcess(w) != 0 {
		return nil
	}
	s := programFacts{crash: lastCrash(ctx, m, w, Changed(ctx, l.control, w))}
	if !s.crash.keepsCrashing(since) {
		return nil
	}
	return l.explain(ctx, w, s)
}

// EtcdStarted returns when the last etcd of a machine has started; zero if none runs.
func EtcdStarted(m *host.Machine) (last time.Time) {
	for i := range m.Etcds {
		started, _ := m.StartedAt(m.Etcds[i].ProcessOn(m)) // it does not run
		last = latestTime(last, started)
	}
	return last
}

type controlPlaneCheck struct {
	control *control.Control
	// began is the start of the look, and back the time since which the next program has what it needs.
	began, back time.Time
	say         func(string, ...any)
}

func (l *controlPlaneCheck) program(ctx context.Context, name string) ProgramResult {
	m := l.control.Machine
	w, fault := podOf(m, name), manifestFault(m, name)
	switch {
	case fault != nil:
		return ProgramResult{Name: name, State: ProgramFails, Cause: fault}
	case w == nil:
		return ProgramResult{Name: name, State: ProgramUnseen, Cause: &host.Cause{Text: "it is no static pod here"}}
	case w.Held:
		return ProgramResult{Name: name, State: ProgramFails, Cause: &host.Cause{
			Kind: host.OfSurroundings, Holds: true, Text: "the manifest of " + name + " is parked",
			Remedy: []hint.Text{hint.F("{mv %s %s}", w.Parked, w.Manifest)},
		}}
	}
	return l.await(ctx, w)
}

func (l *controlPlaneCheck) await(ctx context.Context, w *host.Workload) ProgramResult {
	var s programFacts
	p, hasWaited := ProgramResult{Name: w.Program, State: ProgramStarting}, false
	// The caller sees the end of ctx.
	_, _ = wait.Until(ctx, time.Second, longestPause+2*programStartsWithin, func() (bool, error) {
		s = l.sight(ctx, w, s)
		p.State = s.judge(time.Now(), l.began, l.back)
		if p.State == ProgramStarting && s.started.IsZero() && l.lacksKubelet(ctx) {
			p.State = ProgramFails
		}
		if p.State == ProgramStarting && !hasWaited {
			l.say("waiting for %s: %v", w.Program, s.refusal)
			hasWaited = true
		}
		return p.State != ProgramStarting, nil
	})
	if w.Program == apiServer {
		l.back = latestTime(l.back, s.started)
	}
	if w.Program == apiServer && hasWaited {
		l.began, l.back = time.Now(), time.Now()
	}
	switch p.State {
	case ProgramFails:
		p.Cause = l.explain(ctx, w, s)
	case ProgramUnseen:
		p.Cause = &host.Cause{Text: "it runs, and shows no health check at " + host.ControlPlaneURL(w)}
	case ProgramWorks, ProgramStarting:
	}
	return p
}

func (l *controlPlaneCheck) lacksKubelet(ctx context.Context) bool {
	st, err := l.control.Services.State(ctx, KubeletUnit(l.control.Machine))
	isBeginning := err == nil && st.Running() && st.Sub != "auto-restart"
	return !isBeginning && !l.control.Machine.KubeletRuns()
}

func (l *controlPlaneCheck) sight(ctx context.Context, w *host.Workload, before programFacts,
) (s programFacts) {
	m := l.control.Machine
	pid := m.PodProcess(w)
	if pid > 0 {
		s.started, _ = m.StartedAt(pid) // it has just ended
	}
	if w.Program == apiServer {
		s.refusal = host.AskAPIServer(ctx, m, w)
	} else {
		s.refusal = host.AskController(ctx, w)
	}
	isDenied := errors.Is(s.refusal, host.ErrReadyzHidden)
	switch {
	case pid > 0 && w.Settings["secure-port"].Value == "0":
		s.hidden = time.Unix(0, 0) // no wait would show more
	case w.Program != apiServer && (isDenied || errors.Is(s.refusal, syscall.ECONNREFUSED)):
		s.hidden = s.started
	case isDenied && time.Since(latestTime(s.started, l.back)) > programStartsWithin:
		s.hidden = s.started
	case isDenied: // every API server denies access until it has loaded its roles from etcd
		s.hidden = cmp.Or(before.hidden, time.Now())
	}
	if s.refusal == nil && w.Program != apiServer {
		s.refusal = leaseError(ctx, m, w)
	}
	if s.refusal != nil {
		s.changed = Changed(ctx, l.control, w)
	}
	if s.refusal != nil && pid == 0 {
		s.refusal = errors.New("it has no process")
		s.crash = lastCrash(ctx, m, w, s.changed)
	}
	return s
}

func (l *controlPlaneCheck) explain(ctx context.Context, w *host.Workload, s programFacts) *host.Cause {
	m := l.control.Machine
	kubelet, logs := KubeletUnit(m), m.PodLogs(w)
	cause := &host.Cause{Kind: host.OfSurroundings, Holds: true, File: w.File()}
	switch {
	case s.crash != nil:
		cause.Text, cause.Output = w.Program+" keeps crashing", s.crash.reason
		cause.File = podFileAtFault(m, w, s.crash.reason)
		cause.Remedy = []hint.Text{
			hint.Plain(remedyOfCrash(w, s.crash.reason)),
			hint.F("for more: {tail -n 50 %s}", logs[len(logs)-1]),
			hint.F("unless you have changed the manifest, end the kubelet's pause: {systemctl restart %s}", kubelet),
		}
	case !s.started.IsZero():
		cause.Text = term.Clean(fmt.Sprintf("%s runs, but does not work: %v", w.Program, s.refusal))
		if len(logs) > 0 {
			cause.Output = readContainerLog(ctx, logs[len(logs)-1]).lastError()
			cause.Remedy = []hint.Text{hint.F("read its log: {tail -n 50 %s}", logs[len(logs)-1])}
		}
	case !m.KubeletRuns():
		cause.Text, cause.File = "the kubelet is not running, so nothing starts "+w.Program, ""
		cause.Output = LastError(ctx, m, kubelet)
		cause.Remedy = []hint.Text{hint.F("{systemctl enable --now %s}", kubelet)}
	default:
		cause.Text = "the kubelet does not start " + w.Program
		// The kubelet's other errors about the pod only say that no API server answers.
		cause.Output = cmp.Or(LastError(ctx, m, kubelet, w.Name, "Error syncing pod"),
			LastError(ctx, m, kubelet, w.Name))
		cause.Remedy = []hint.Text{hint.F("read its log: {journalctl -u %s -n 50 --no-pager}", kubelet)}
	}
	return cause
}

// remedyOfCrash names etcd's address after a timeout, because the API server's error does not mention etcd.
func remedyOfCrash(w *host.Workload, reason string) string {
	servers := w.Settings["etcd-servers"].Value
	if servers != "" && strings.Contains(reason, "context deadline exceeded") {
		return term.Clean("check that --etcd-servers=" + servers + " names running members, and that the " +
			"files of --etcd-cafile and --etcd-certfile fit those members")
	}
	return "correct what the error names; a file that a flag names must be in a volume of the pod"
}

// A ProgramState is what a look has found of one program.
type ProgramState string

// The states. Only a look that is interrupted ends with ProgramStarting.
const (
	ProgramWorks    ProgramState = "works"
	ProgramStarting ProgramState = "starting"
	ProgramFails    ProgramState = "fails"
	ProgramUnseen   ProgramState = "not-checked"
)

// A programFacts has the facts about a program at one moment.
type programFacts struct {
	// started is when its process began; zero if it has none.
	started time.Time
	// refusal is why it does not count as ready; nil if it does.
	refusal error
	// hidden is the time since which it shows this machine no health check; zero if it shows one.
	hidden time.Time
	// changed is when its manifest or its kubelet last changed.
	changed time.Time
	// crash is the end of its last container; nil if it runs, or has not run since that change.
	crash *crash
}

// A crash is the end of a container.
type crash struct {
	began, ended time.Time
	// attempt counts the pod's earlier containers.
	attempt int
	// reason is the error with which the program has given up, or the runtime's word for its death.
	reason string
}

const (
	// leastWait lets a program notice that its etcd or API server is back.
	leastWait = 15 * time.Second
	// programStartsWithin bounds a start, including the pull of an image.
	programStartsWithin = 2 * time.Minute
	// longestPause is that of the kubelet between two starts, with a margin.
	longestPause = 5*time.Minute + 30*time.Second
	// listensWithin is how long a program takes to open its port, and to load who may ask there.
	listensWithin = 15 * time.Second
	// givesUpWithin is how long an API server waits for etcd, with a margin.
	givesUpWithin = 30 * time.Second
)

// ofAnother matches the errors of a program whose etcd or API server was away.
var ofAnother = regexp.MustCompile(`(?i)connection refused|deadline exceeded|leaderelection lost|timed out|` +
	`timeout|etcdserver|forbidden|\bEOF\b|exit code (0|137|143) \((Completed|Error)\)`)

// keepsCrashing reports whether a restart has failed too, and not for lack of a program that is back since a
// time.
func (c *crash) keepsCrashing(back time.Time) bool {
	if c == nil || c.attempt == 0 || c.ended.Sub(c.began) > programStartsWithin {
		return false
	}
	return !ofAnother.MatchString(c.reason) || c.ended.After(back.Add(givesUpWithin))
}

// judge says whether to wait for a program. The wait began at one time, and what the program needs has worked
// since another.
func (s programFacts) judge(now, began, back time.Time) ProgramState {
	switch {
	case !s.hidden.IsZero() && now.Sub(s.hidden) > listensWithin:
		return ProgramUnseen
	case s.refusal == nil:
		return ProgramWorks
	case s.crash.keepsCrashing(back), now.Sub(began) > longestPause+programStartsWithin:
		return ProgramFails
	}
	limit := latestTime(s.started, s.changed, back).Add(programStartsWithin)
	switch {
	case s.crash != nil:
		limit = s.crash.ended.Add(longestPause)
	case errors.Is(s.refusal, errRejected): // only an API server that is starting changes its mind
		limit = back.Add(givesUpWithin)
	}
	if now.After(latestTime(limit, began.Add(leastWait))) {
		return ProgramFails
	}
	return ProgramStarting
}

func latestTime(times ...time.Time) (last time.Time) {
	for _, t := range times {
		if t.After(last) {
			last = t
		}
	}
	return last
}
