package doctor

import (
	"bytes"
	"regexp"
	"slices"
	"strings"
	"time"
)

// UnknownID is the ID of a Found that no signature describes: etcd ended, and its last lines are not in the
// tables.
const UnknownID = "unknown"

// endings finds out why etcd ended, also if no signature describes it, and starts that nothing explains.
type endings struct {
	unknown []Found
	keys    map[string]int // of unknown, by a line without its numbers
	near    int64          // the last line of an end, which its stack follows
	// explained reports that the log says why the current run ended; began is when that run began.
	explained bool
	began     time.Time
	runs      int
	loop      int // starts in a row without a known reason
	told      int // starts in a row after a request to stop
	// unit is the first service in lines of systemd; units reports that there are others.
	unit  string
	units bool
	// stopping reports that etcd was told to stop, until it starts again.
	stopping bool
	// isStarting reports that etcd has not served since its last start.
	isStarting bool
	stopped    time.Time
	// failure is the last failure since etcd has served. What seems to explain it can be ordinary.
	failure Found
}

const (
	headMax    = 512 // in which level and message are
	stackMax   = 200 // lines between an end and a goroutine of its stack
	unknownMax = 8   // unknown ends that are reported
	loopLeast  = 3
	toldLeast  = 5 // people restart it less often
	loopWithin = 10 * time.Minute
)

var (
	numbers   = regexp.MustCompile(`[0-9a-f]*[0-9][0-9a-f]*`)
	level     = regexp.MustCompile(`(?i)\\?":\s*\\?"(fatal|panic|dpanic)\\?"|\t(fatal|panic|dpanic)\t`)
	goPanic   = regexp.MustCompile(`(^|[\s:|\]])(panic: |fatal error: |SIGABRT: abort|SIGSEGV: )`)
	goroutine = regexp.MustCompile(`(^|\s)goroutine \d+ (gp=\S+ m=\S+ (mp=\S+ )?)?\[[a-z]`)
	unitStart = regexp.MustCompile(`Start(ing|ed) (?i:etcd)`)
	oldEnd    = regexp.MustCompile(`\.\d+ C \| `)
	klogEnd   = regexp.MustCompile(`(^|\s)F\d{4} \d\d:\d\d:\d\d\.\d+ `)
)

// read reads a line. worst is the worst severity that a signature found in it, or 0.
func (e *endings) read(l line, worst Severity) {
	head := l.text[:min(len(l.text), headMax)]
	if worst == 0 && (bytes.HasPrefix(head, []byte(`{"level":"warn"`)) ||
		bytes.HasPrefix(head, []byte(`{"level":"debug"`))) {
		return
	}
	if service := serviceIn(head); service == "" || strings.Contains(service, "etcd") {
		e.explained = e.explained || worst >= Serious
	}
	quoted := bytes.IndexByte(head, '"')
	if quoted < 0 {
		quoted = len(head)
	}
	switch {
	case containsAny(head, []string{"starting an etcd server", "etcd Version: "}):
		e.start(l)
	case containsAny(head, []string{"received signal; shutting down", "signal, shutting down"}):
		e.explained, e.stopping, e.stopped = true, true, l.at
	case e.stopping && unitStart.Match(head[:quoted]): // the next run can fail before it logs its start
		e.explained = false
	case bytes.Contains(head, []byte(kubeadmFailed)):
		e.noteFailure(l, "kubeadm failed with an error that this version of steward does not know")
	case klogEnd.Match(head[:quoted]):
		e.addEnd(l, worst,
			"a component of Kubernetes ended with an error that this version of steward does not know")
	case containsAny(head, []string{"atal", "anic", "ATAL", "ANIC"}) && level.Match(head),
		oldEnd.Match(head[:quoted]):
		e.addEnd(l, worst, "etcd ended with an error that this version of steward does not know")
	case goPanic.Match(head[:quoted]):
		if e.near == 0 || l.count-e.near > 5 { // otherwise it repeats, or follows from, the end before
			e.addEnd(l, worst, "the process crashed, for a reason that this version of steward does not know")
		}
	case goroutine.Match(head[:quoted]):
		if e.near == 0 || l.count-e.near > stackMax {
			e.addEnd(l, worst, "the process crashed; the log has its stack, but not the reason")
		}
		e.near = l.count
	case serviceIn(head) != "":
		e.service(l, head, worst)
	}
}

// isStopping reports whether a line is from an etcd that was told to stop: it loses its peers and its leader
// then, which is no problem.
func (e *endings) isStopping(l line) bool {
	return e.stopping && (l.at.IsZero() || l.at.Sub(e.stopped) < stopMax)
}

// unknownEnds returns the ends that no signature describes.
func (e *endings) unknownEnds() []Found {
	if e.units {
		return slices.DeleteFunc(e.unknown, func(f Found) bool { return f.Means == failedOther })
	}
	return e.unknown
}

// serviceIn returns the service in a line of systemd, or "".
func serviceIn(head []byte) string {
	name, _, ok := bytes.Cut(head, []byte(".service: "))
	if !ok { // before systemd 230: Unit etcd.service entered failed state.
		name, _, ok = bytes.Cut(head, []byte(".service entered failed state"))
	}
	if !ok {
		return ""
	}
	return string(name[bytes.LastIndexAny(name, " \t")+1:])
}

// service reads a line of systemd about a service. In a log of several services, only those named after etcd
// count.
func (e *endings) service(l line, head []byte, worst Severity) {
	name := serviceIn(head)
	if name == "" {
		return
	}
	if e.unit == "" {
		e.unit = name
	}
	e.units = e.units || name != e.unit
	if !containsAny(head, []string{": Failed with result '", " entered failed state"}) {
		return
	}
	if e.explained {
		if strings.Contains(name, "etcd") && !e.isStopping(l) {
			e.noteFailure(l, failedService)
		}
		return
	}
	if strings.Contains(name, "etcd") {
		e.addEnd(l, worst, failedService)
	} else if !e.units && worst < Serious {
		e.addUnknown(l, failedOther)
	}
}

const (
	failedService = "the service failed, and the log does not say why"
	failedOther   = "this service failed, and the log does not say why"
)

// addEnd notes an end, and reports it unless a signature describes it.
func (e *endings) addEnd(l line, worst Severity, means string) {
	e.near, e.explained = l.count, true
	if worst < Serious {
		e.addUnknown(l, means)
	} else if !e.isStopping(l) {
		e.noteFailure(l, means)
	}
}

func (e *endings) noteFailure(l line, means string) {
	e.failure = unknownEnd(means)
	e.failure.show(l)
}

// withFailure puts the last failure before the sorted findings, unless one of them can be its cause.
func (e *endings) withFailure(found []Found) []Found {
	if e.failure.Lines == 0 || len(found) > 0 && !found[0].Over && found[0].Severity >= Serious {
		return found
	}
	return slices.Insert(found, 0, e.failure)
}

func unknownEnd(means string) Found {
	return Found{
		ID: UnknownID, Severity: Fatal, Means: means,
		Cause: "unknown: the log has only the line below", Next: unknownNext,
	}
}

func (e *endings) addUnknown(l line, means string) {
	key := means + string(numbers.ReplaceAll(l.text[:min(len(l.text), headMax)], []byte("#")))
	i, ok := e.keys[key]
	if !ok {
		i = min(len(e.unknown), unknownMax-1)
		if len(e.unknown) < unknownMax {
			e.unknown = append(e.unknown, unknownEnd(means))
		}
		if e.keys == nil {
			e.keys = map[string]int{}
		}
		if len(e.keys) < 1<<10 {
			e.keys[key] = i
		}
	}
	e.unknown[i].show(l)
}

var unknownNext = steps(
	"{steward health}  # whether the cluster works without this member",
	"search etcd's issues for the line; if the others have a quorum: {steward member replace NAME}",
)

// start counts starts that follow each other soon without a known reason.
func (e *endings) start(l line) {
	soon := l.at.IsZero() || e.began.IsZero() || l.at.Sub(e.began) < loopWithin
	if e.runs > 0 && soon && !e.explained {
		e.loop++
	} else {
		e.loop = 0
	}
	if e.loop >= loopLeast-1 {
		e.addUnknown(l, "etcd is restarted again and again, and the log does not say why it ends")
	}
	if soon && e.stopping {
		e.told++
	} else {
		e.told = 0
	}
	if e.told >= toldLeast-1 {
		e.addUnknown(l, "etcd is stopped again and again: by a liveness probe, a watchdog, or another tool")
	}
	e.runs, e.began, e.explained, e.near, e.stopping = e.runs+1, l.at, false, 0, false
	e.isStarting = true
}

// markOver notes that etcd serves.
func (e *endings) markOver() {
	e.failure, e.isStarting = Found{}, false
	for i := range e.unknown {
		e.unknown[i].Over = true
	}
}

// Kinds of logs that this package is not made for.
const (
	KindOld        = "etcd before 3.5"
	KindKubernetes = "Kubernetes"
)

var (
	oldLine  = regexp.MustCompile(`\d{4}-\d\d-\d\d \d\d:\d\d:\d\d\.\d+ [A-Z] \| [a-z0-9/_-]+: `)
	klogLine = regexp.MustCompile(`(^|\s)[IWEF]\d{4} \d\d:\d\d:\d\d\.\d+ +\d+ [\w.-]+\.go:\d+\] `)
)

// kindOf returns the kind of log that a line belongs to, or "" if it is etcd's own or unclear.
func kindOf(text []byte) string {
	head := text[:min(len(text), headMax)]
	switch {
	case oldLine.Match(head):
		return KindOld
	case klogLine.Match(head):
		return KindKubernetes
	}
	return ""
}
