package diagnosis

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"io"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/host/doctor"
	"etcd-steward/internal/rootdir"
	"etcd-steward/internal/term"
	"etcd-steward/internal/wait"
)

// How much of a start's output is read. A crash can print the stacks of all goroutines after its reason.
const (
	tailLines = 5000
	tailBytes = 2 << 20
)

// A Start is the latest one of an etcd.
type Start struct {
	// Down reports that etcd is known to have no process.
	Down bool
	// PID is etcd's process: 0 if there is none, and -1 between two starts or if it is unknown.
	PID int
	// At is when a unit's process began, or when a pod last wrote; zero if that is unknown.
	At time.Time

	machine *host.Machine
	etcd    *host.Workload
	unit    control.UnitState
	// file has output of this start; "" if none has.
	file string
	// isUnwritten is set if a kubelet has created that file, and the container has written nothing yet.
	isUnwritten bool
}

// Latest finds the latest start, without reading its output.
func Latest(ctx context.Context, c *control.Control, e *host.Workload) Start {
	s := Start{machine: c.Machine, etcd: e}
	for range 3 { // a unit can change its state between two questions
		before := unitState(ctx, c, e)
		pid, err := c.Running(ctx, e)
		s.unit, s.PID = unitState(ctx, c, e), pid
		if err != nil {
			s.PID = -1
		}
		if before.Sub == s.unit.Sub {
			break
		}
	}
	s.At = s.unit.Started
	s.Down = (s.unit.Sub == "auto-restart" && s.PID <= 0) || (s.PID == 0 && e.Kind != host.Container)
	files := c.Machine.Logs(e)
	if len(files) == 0 {
		return s
	}
	last := files[len(files)-1]
	info, err := os.Stat(last)
	switch {
	case err != nil:
	case e.Kind == host.StaticPod:
		s.file, s.At, s.isUnwritten = last, info.ModTime(), info.Size() == 0
	case !s.At.IsZero() && !info.ModTime().Before(s.At.Add(-fileClockLag)):
		s.file = last
	}
	return s
}

// crashesWithin is how long an etcd lives that panics on its data.
const crashesWithin = 5 * time.Second

// Settled is Latest, but watches a process that has just begun. A directory and the reason for a crash can be
// read only between two starts.
func Settled(ctx context.Context, c *control.Control, e *host.Workload) (s Start) {
	// The caller sees the end of ctx.
	_, _ = wait.Until(ctx, 100*time.Millisecond, crashesWithin, func() (bool, error) {
		s = Latest(ctx, c, e)
		if s.PID <= 0 { // the database's lock keeps it from being read while an unknown process uses it
			return !s.isUnwritten || time.Since(s.At) > crashesWithin, nil
		}
		started, unknown := c.Machine.StartedAt(s.PID)
		return unknown == nil && time.Since(started) > crashesWithin, nil
	})
	return s
}

// unitState returns the zero value for a pod, and without systemd.
func unitState(ctx context.Context, c *control.Control, e *host.Workload) (st control.UnitState) {
	if e.Kind == host.Unit {
		st, _ = c.Services.State(ctx, e.Unit)
	}
	return st
}

// journalLag is how long journald may take to store the last lines of a process that has just ended.
const journalLag = 300 * time.Millisecond

// fileClockLag is how far the times of files can be behind the clock: the kernel renews theirs once per tick.
const fileClockLag = 20 * time.Millisecond

// Ended returns why the start has ended; nil if etcd runs, was stopped in order, or has left no error.
func (s Start) Ended(ctx context.Context) *host.Cause {
	if !s.Down {
		return nil
	}
	hasFailed := s.unit.Result != "" && s.unit.Result != "success"
	exit := LastContainerExit(ctx, s.machine, s.etcd)
	if exit != nil && exit.Finished.Before(s.At.Add(-journalLag)) { // a later container has been created
		exit = nil
	}
	cause := s.Output(ctx).End(ctx, hasFailed)
	switch {
	case exit != nil && exit.IsOutOfMemory():
		cause = s.outOfMemory()
		cause.Output = Quote(exit.String())
	case exit != nil && exit.Code != 0 && cause == nil:
		cause = s.Output(ctx).End(ctx, true)
		cause.Output = cmp.Or(cause.Output, Quote(exit.String()))
	case cause != nil && cause.ID == "" && wait.Sleep(ctx, journalLag) == nil:
		cause = s.Output(ctx).End(ctx, hasFailed)
	}
	if cause == nil {
		return nil
	}
	if cause.ID == refusedFlags { // the table's remedy begins with a search for the file
		if cause.File = sourceOf(s.etcd, cause.Output); cause.File != "" {
			cause.Remedy = []hint.Text{hint.Plain("remove or correct that flag in this file")}
		} else if len(s.etcd.Files) > 0 {
			cause.Remedy = []hint.Text{hint.F("correct the setting that etcd names in %s", strings.Join(s.etcd.Files, " or "))}
		}
	}
	dir := s.nameDataDir(cause)
	denied := deniedFile.FindStringSubmatch(cause.Output)
	if denied != nil && !strings.HasPrefix(denied[1], dir) { // the table's remedy is for the data
		cause.File, cause.Likely = denied[1], ""
		cause.Remedy = []hint.Text{hint.F("{namei -l %s}  # then let etcd's user read the file", denied[1])}
	}
	if cause.Kind == host.OfUnknown {
		cause.Remedy = []hint.Text{s.readLog()}
	}
	cause.Seen = s.At
	cause.Holds = s.refusesStill(cause)
	return cause
}

// nameDataDir puts etcd's data directory into a remedy, and returns it.
func (s Start) nameDataDir(cause *host.Cause) string {
	dir, err := s.etcd.DataDir()
	if err == nil && plainPath.MatchString(dir) {
		for i, step := range cause.Remedy {
			cause.Remedy[i] = step.Reword(strings.NewReplacer("DATA_DIR", dir).Replace)
		}
	}
	return dir
}

var deniedFile = regexp.MustCompile(`open (/[\w/.-]+): permission denied`)

// plainPath matches a path that needs no quotes in a command.
var plainPath = regexp.MustCompile(`^[\w/.-]+$`)

func (s Start) readLog() hint.Text {
	if s.file != "" {
		return hint.F("read its log: {tail -n 50 %s}", s.file)
	}
	return hint.F("read its log: {journalctl -u %s -n 50 --no-pager}", s.etcd.Unit)
}

// Output returns what can be read of the start's last lines.
func (s Start) Output(ctx context.Context) Output { return s.since(ctx, time.Time{}) }

// since returns those of the start's last lines that were written after a time.
func (s Start) since(ctx context.Context, from time.Time) Output {
	return append(fromLastStart(textsOf(ReadTail(ctx, s.file), from)), textsOf(s.readJournal(ctx), from)...)
}

func textsOf(lines []Line, from time.Time) (o Output) {
	for _, line := range lines {
		if !line.At.Before(from) {
			o = append(o, line.Text)
		}
	}
	return o
}

// A Line is one of a log, without the wrapping of its carrier.
type Line struct {
	Text string
	// At is zero if neither the line nor an earlier one has a time.
	At time.Time
}

// fromLastStart cuts off the earlier starts in a file to which etcd appends.
func fromLastStart(o Output) Output {
	for i, line := range slices.Backward(o) {
		if strings.Contains(line, `"msg":"Running: "`) || strings.Contains(line, "\tRunning: \t") {
			return o[i:]
		}
	}
	return o
}

// ReadTail returns the last lines of a log file; none if it cannot be read.
func ReadTail(ctx context.Context, file string) []Line {
	f, err := rootdir.Open(file)
	if err != nil {
		return nil
	}
	defer func() { _ = f.Close() }() // it was only read
	size, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return nil
	}
	return linesOf(ctx, io.NewSectionReader(f, max(0, size-tailBytes), tailBytes))
}

// readJournal asks for one invocation of the unit. Any user can write the field by which systemd marks its
// own lines, so those count only from root and from etcd's user.
func (s Start) readJournal(ctx context.Context) []Line {
	id := s.unit.Invocation
	if id == "" {
		return nil
	}
	uid, _, _ := control.RunsAs(s.machine, s.etcd) // for an unknown user, it is root's
	text, _ := exec.CommandContext(ctx, "journalctl", "--no-pager", "--quiet", "--all", "--output=cat",
		"--lines="+strconv.Itoa(tailLines), "_SYSTEMD_INVOCATION_ID="+id,
		"+", "INVOCATION_ID="+id, "_UID=0", "_UID="+strconv.Itoa(uid)).Output() // without a journal, the cause is unknown
	return linesOf(ctx, bytes.NewReader(text))
}

func linesOf(ctx context.Context, r io.Reader) (o []Line) {
	// A part of the output is of use too.
	_ = doctor.Lines(ctx, r, func(text []byte, at time.Time) { o = append(o, Line{string(text), at}) })
	return o[max(0, len(o)-tailLines):]
}

// NewControl returns a control whose waits for etcd end as soon as a start has failed.
func NewControl(m *host.Machine) *control.Control {
	c := control.New(m)
	c.Diagnose = latestFailure
	return c
}

func latestFailure(ctx context.Context, c *control.Control, e *host.Workload, since time.Time,
) *host.Cause {
	s := Latest(ctx, c, e)
	if s.Down && e.Kind == host.StaticPod {
		if failure := kubeletFailure(ctx, c, since); failure != nil {
			return failure
		}
	}
	if s.At.Before(since.Add(-fileClockLag)) {
		return nil
	}
	cause := s.Ended(ctx)
	if cause == nil {
		return nil
	}
	cause.Text = e.Label() + " has ended: " + cause.Text
	cause.Remedy = hint.List("{steward doctor} names the remedy")
	cause.Final = cause.ID == doctor.UnknownID || cause.ID == killed ||
		signature(cause.ID).Severity == doctor.Fatal || s.unit.Active == "failed"
	return cause
}

// An Output has the last lines of one start of etcd, without the wrapping of their carrier.
type Output []string

// endLines is how far from the end a problem that is not fatal can be the reason for it.
const endLines = 10

// End returns why etcd has ended; nil if the output shows no error. hasFailed says that systemd has seen a
// failure, so that there must be a reason.
func (o Output) End(ctx context.Context, hasFailed bool) *host.Cause {
	found := slices.DeleteFunc(o.problems(ctx), func(f doctor.Found) bool {
		isLate := int(f.Last.Line) > len(o)-endLines
		canEnd := f.Severity == doctor.Fatal || (hasFailed && isLate && f.Severity == doctor.Serious)
		return f.ID == doctor.UnknownID || !canEnd || (signature(f.ID).OfData && isRoutine(o.lineOf(f)))
	})
	// A file that etcd cannot open makes it speak of damage too, so every other explanation comes first.
	for _, f := range found {
		if !signature(f.ID).OfData {
			return o.explain(f)
		}
	}
	if len(found) > 0 {
		return o.explain(found[0])
	}
	return o.unknownEnd(ctx, hasFailed)
}

// problems returns those that are not over, the worst and latest first.
func (o Output) problems(ctx context.Context) []doctor.Found {
	report, err := doctor.Read(ctx, strings.NewReader(strings.Join(o, "\n")), time.Now())
	if err != nil { // only the end of ctx
		return nil
	}
	return slices.DeleteFunc(report.Found, func(f doctor.Found) bool { return f.Over })
}

func (o Output) unknownEnd(ctx context.Context, hasFailed bool) *host.Cause {
	cause := &host.Cause{Kind: host.OfUnknown, Text: "etcd has ended for a reason that steward does not know"}
	for _, f := range o.problems(ctx) {
		if f.ID == doctor.UnknownID && !isOfSystemd(o.lineOf(f)) {
			cause.ID, cause.Output = f.ID, Quote(o.lineOf(f))
			return cause
		}
	}
	// A plain last line is the error of a program that has not got as far as its logger.
	own := slices.DeleteFunc(slices.Clone(o), func(line string) bool { return isOfSystemd(line) || line == "" })
	isPlain := len(own) > 0 && !logLevel.MatchString(own[len(own)-1])
	exit := slices.IndexFunc(o, func(line string) bool { return strings.Contains(line, "process exited") })
	switch {
	case !hasFailed:
		return nil
	case isPlain:
		cause.ID, cause.Output = doctor.UnknownID, Quote(own[len(own)-1])
	case exit >= 0:
		cause.Output = Quote(o[exit])
	}
	return cause
}

func (o Output) lineOf(f doctor.Found) string {
	if f.Last.Line < 1 || int(f.Last.Line) > len(o) {
		return f.Example
	}
	return o[f.Last.Line-1]
}

func (o Output) explain(f doctor.Found) *host.Cause {
	cause := causeOf(f.ID)
	cause.Output = Quote(o.lineOf(f))
	if f.Last.Time != nil {
		cause.Seen = *f.Last.Time
	}
	return cause
}

// causeOf returns the row of doctor's table that has an ID.
func causeOf(id string) *host.Cause {
	s := signature(id)
	cause := &host.Cause{
		Kind: host.OfSurroundings, ID: id, Text: s.Means, Likely: s.Cause,
		// health shows the same cause, so it has nothing to add.
		Remedy: slices.DeleteFunc(slices.Clone(s.Next), func(step hint.Text) bool { return step.Has("health") }),
	}
	if s.OfData {
		cause.Kind = host.OfData
	}
	return cause
}

func signature(id string) doctor.Signature {
	i := slices.IndexFunc(doctor.Signatures, func(s doctor.Signature) bool { return s.ID == id })
	if i < 0 {
		return doctor.Signature{}
	}
	return doctor.Signatures[i]
}

var (
	// logLevel finds the level in etcd's JSON, in its console format, and in that of etcd 3.4.
	logLevel    = regexp.MustCompile(`^\{"level":"(\w+)"|^\S+\t(\w+)\t|^\S+ \S+ ([A-Z]) \| `)
	systemdLine = regexp.MustCompile(`^\S+\.service: |^(Starting|Started|Stopping|Stopped|Failed to start) `)
)

// isRoutine reports whether a line is below the level of an error. Such a line has not ended etcd, and can
// quote any text that a client has sent.
func isRoutine(line string) bool {
	m := logLevel.FindStringSubmatch(line)
	return m != nil && slices.Contains([]string{"debug", "info", "warn", "D", "I", "N", "W"}, m[1]+m[2]+m[3])
}

func isOfSystemd(line string) bool { return systemdLine.MatchString(line) }

// quoteMax bounds a quotation, in characters.
const quoteMax = 300

// Quote returns the message and the error of a line of JSON, and any other line unchanged.
func Quote(line string) string {
	var entry struct {
		Message  string `json:"msg"`
		Error    string `json:"error"`
		Path     string `json:"path"`
		Variable string `json:"environment-variable"`
		Took     string `json:"took"`
	}
	err := json.Unmarshal([]byte(line), &entry)
	if err == nil && entry.Message != "" {
		parts := []string{entry.Message, entry.Path, entry.Variable, entry.Took, entry.Error}
		line = strings.Join(slices.DeleteFunc(parts, func(part string) bool { return part == "" }), ": ")
	}
	text := []rune(term.Clean(strings.Join(strings.Fields(line), " ")))
	if len(text) > quoteMax {
		return string(text[:quoteMax]) + "..."
	}
	return string(text)
}
