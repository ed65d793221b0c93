package doctor

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"etcd-steward/internal/hint"
)

// Severity says how bad a problem is. The larger, the worse.
type Severity int

// The severities.
const (
	Warning Severity = iota + 1 // it works, but needs attention
	Serious                     // the cluster, or a part of its service, does not work
	Fatal                       // this member cannot run, or its data cannot be trusted
)

// String returns the severity as a word.
func (s Severity) String() string {
	return [...]string{Warning: "warning", Serious: "serious", Fatal: "fatal"}[s]
}

// MarshalText returns the severity as a word.
func (s Severity) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

// Signature describes a problem and the lines that show it. All are data: see the tables.
type Signature struct {
	ID       string // API: never renamed
	Severity Severity
	// OfData reports that an etcd which ends with the problem cannot use its data. Other problems that
	// concern the data lack it, if their lines also come from a disk or a permission.
	OfData bool
	// Any are alternatives: a line shows the problem if it contains all texts of one of them.
	Any [][]string
	// Means, Cause and Next are for people. Next has the next steps, commands first.
	Means, Cause string
	Next         []hint.Text
	// Not are texts that exclude a line.
	Not []string
	// Least is how many lines it takes, without one of Over between them; 0 means 1.
	Least int64
	// Over are texts any of which, in a later line, shows that the problem is over.
	Over []string
	// Lasts reports that an etcd which serves with the problem does not keep saying so.
	Lasts bool
	// Brief is within which time it is over if it is ordinary, as when another member restarts; 0: never.
	Brief time.Duration
	// Rare is how far apart it comes if it is ordinary; 0: it never is.
	Rare time.Duration
}

// Moment is a line's place in the log, and its time.
type Moment struct {
	Line int64      `json:"line"`
	Time *time.Time `json:"time,omitempty"` // nil if neither the line nor an earlier one has a time
}

// Found is a problem that a log shows.
type Found struct {
	ID       string      `json:"id"`
	Severity Severity    `json:"severity"`
	Means    string      `json:"means"`
	Cause    string      `json:"cause"`
	Next     []hint.Text `json:"next"`
	Lines    int64       `json:"lines"` // that show it
	First    Moment      `json:"first"`
	Last     Moment      `json:"last"`
	// Over reports that a later line shows that etcd continued.
	Over    bool   `json:"over"`
	Example string `json:"example"` // the last line, shortened
}

// Report is the result of reading a log.
type Report struct {
	Kind  string  `json:"kind,omitempty"` // KindOld, KindKubernetes; "" for etcd's own log
	Lines int64   `json:"lines"`
	Cut   int64   `json:"cut"`   // lines of which only the beginning was read
	Found []Found `json:"found"` // the worst first, then the most recent
	// Unexplained counts the lines of level error that no signature describes. A healthy etcd logs some.
	Unexplained     int64  `json:"unexplained,omitempty"`
	LastUnexplained string `json:"last_unexplained,omitempty"`

	inconclusive error
	serves       bool // since its last start
}

// Expire marks the problems as over that an etcd which still runs has not repeated since some time. A
// warning stays, since its cause may come and go.
func (r *Report) Expire(since time.Time) {
	for i, f := range r.Found {
		row := slices.IndexFunc(Signatures, func(s Signature) bool { return s.ID == f.ID })
		isRepeated := row >= 0 && !Signatures[row].Lasts && f.Severity > Warning
		if r.serves && isRepeated && f.Last.Time != nil && f.Last.Time.Before(since) {
			r.Found[i].Over = true
		}
	}
	r.sort()
}

// kindLines is how many lines may decide what kind of log it is.
const kindLines = 1000

// exampleMax bounds an example, in bytes.
const exampleMax = 400

// Read reads a log to its end, unless it is binary data. now completes times without a year.
func Read(ctx context.Context, r io.Reader, now time.Time) (*Report, error) {
	lines := newReader(r, now)
	found, m := make([]sighting, len(Signatures)), theMatcher()
	var last endings
	var seen coverage
	var shared sharedJournal
	var begin time.Time
	kind, probed := "", 0
	for ctx.Err() == nil {
		l, err := lines.next()
		if errors.Is(err, io.EOF) {
			for i := range found {
				if last.units && found[i].others == found[i].Lines { // problems of another service
					found[i] = sighting{}
				}
			}
			out := lines.report(kind, found, last.unknownEnds(), begin)
			out.Found, out.serves = last.withFailure(out.Found), !last.isStarting
			return seen.addTo(out), nil
		}
		if err != nil {
			return nil, fmt.Errorf("read the log: %w", err)
		}
		if !shared.read(&l) {
			continue
		}
		if kind == "" && probed < kindLines {
			kind, probed = kindOf(l.text), probed+1
		}
		if begin.IsZero() {
			begin = l.at
		}
		var worst Severity
		stops, joins := last.isStopping(l), shared.isJoining(l)
		m.each(l.text, func(signature int, over bool) {
			s := &Signatures[signature]
			if !over && !containsAny(l.text, s.Not) && (!stops && !joins || s.Severity == Fatal) {
				found[signature].show(l, s)
				worst = max(worst, s.Severity)
			}
		})
		if seen.read(l, worst > 0 || stops); !seen.recognized && seen.garbled.Lines > garbledMax {
			return seen.addTo(lines.report("", nil, nil, begin)), nil
		}
		if last.read(l, worst); !stops && last.stopping {
			for i := range found {
				found[i].forgetRecent(l, &Signatures[i])
			}
		}
		m.each(l.text, func(signature int, over bool) {
			if f := &found[signature]; over && f.Last.Line != l.number {
				f.markOver(l, &Signatures[signature])
			}
		})
		if containsAny(l.text[:min(len(l.text), headMax)], started) {
			last.markOver()
		}
	}
	return nil, ctx.Err()
}

// show adds a line.
func (f *Found) show(l line) {
	at := Moment{Line: l.number}
	if !l.at.IsZero() {
		at.Time = &l.at
	}
	if f.Lines == 0 {
		f.First = at
	}
	f.Lines++
	f.Last, f.Over, f.Example = at, false, shorten(string(l.text[:min(len(l.text), 2*exampleMax)]))
}

func (r *reader) report(kind string, found []sighting, unknown []Found, begin time.Time) *Report {
	out := &Report{Kind: kind, Lines: r.number, Cut: r.cut, Found: append([]Found{}, unknown...)}
	for i := range found {
		s, f := &Signatures[i], found[i].Found
		if f.Lines < max(s.Least, 1) || found[i].isOrdinary(s, begin, r.last) {
			continue
		}
		f.ID, f.Severity, f.Means, f.Cause, f.Next = s.ID, s.Severity, s.Means, s.Cause, s.Next
		out.Found = append(out.Found, f)
	}
	out.sort()
	return out
}

func (r *Report) sort() {
	over := map[bool]int{true: 1}
	vague := map[string]int{UnknownID: 1} // a crash often ends in lines that only follow from its cause
	slices.SortStableFunc(r.Found, func(a, b Found) int {
		return cmp.Or(over[a.Over]-over[b.Over], cmp.Compare(b.Severity, a.Severity),
			vague[a.ID]-vague[b.ID], cmp.Compare(b.Last.Line, a.Last.Line))
	})
}

// shorten keeps the beginning of a line, without cutting a character.
func shorten(s string) string {
	s = strings.ToValidUTF8(s, "?")
	if len(s) <= exampleMax {
		return strings.Clone(s)
	}
	cut := exampleMax
	for cut > 0 && s[cut]&0xc0 == 0x80 {
		cut--
	}
	return s[:cut] + "…"
}

// coverage notes how much of the input was understood. Without it, any file would be a log without problems.
type coverage struct {
	recognized bool  // a line is from etcd or Kubernetes
	garbled    Found // lines that are not text, or many entries without line ends
	toolError  Found // lines of a program that has failed to fetch a log
	errors     Found // lines of level error that no signature describes
	remarks    int64 // lines that journalctl adds of its own
	noEntries  bool  // one of them says that the journal is empty
}

// garbledMax is how many garbled lines end the reading of an input that has shown no line of a log.
const garbledMax = 1000

var (
	zapLine       = regexp.MustCompile(`"level\\?": ?\\?".*"(ts|msg)\\?":|\s(?i:debug|info|warn|error)\s.*\.go:\d+\s`)
	journalLine   = regexp.MustCompile(`\betcd[\w.@-]*(\[\d+\]|\.service): |etcd Version: `)
	errorLine     = regexp.MustCompile(`"level":"error"|\t(error|ERROR)\t|\.\d+ E \| |(^|\s)E\d{4} \d\d:\d\d:`)
	journalRemark = regexp.MustCompile(`^-- (No entries|Logs begin at .*|Journal begins at .*) --\s*$`)
	// toolError matches what kubectl, crictl and docker print instead of a log, or where they lose it.
	toolError = regexp.MustCompile(`^(The connection to the server |Unable to connect to the server|` +
		`Error from server|Error response from daemon|error: |unable to retrieve container logs|FATA\[|` +
		`time="[^"]*" level=fatal |E\d{4} [ \d:.]+memcache\.go:)`)
)

// read reads a line. expected reports that a signature describes it, or that etcd is stopping.
func (c *coverage) read(l line, expected bool) {
	head := l.text[:min(len(l.text), headMax)]
	switch {
	case isGarbled(l.text):
		c.garbled.show(l)
	case journalRemark.Match(head):
		c.remarks++
		c.noEntries = c.noEntries || bytes.Contains(head, []byte("No entries"))
	case toolError.Match(head):
		c.toolError.show(l)
	default:
		c.recognized = c.recognized || zapLine.Match(head) || journalLine.Match(head) || kindOf(head) != "" ||
			containsAny(head, started)
		if !expected && containsAny(head, []string{"error", "E"}) && errorLine.Match(head) {
			c.errors.show(l)
		}
	}
}

// isGarbled tolerates what a power failure leaves in a log: zeros, and an entry that is cut off by the next.
func isGarbled(text []byte) bool {
	return bytes.Count(text, []byte(`{"level":"`)) > 2 ||
		!utf8.Valid(text) && bytes.ContainsAny(text, "\x01\x02\x03\x04\x05\x06\x07\x08")
}

// addTo completes a report that has its findings.
func (c *coverage) addTo(r *Report) *Report {
	r.Unexplained, r.LastUnexplained = c.errors.Lines, c.errors.Example
	switch {
	case len(r.Found) > 0:
	case c.noEntries && c.remarks == r.Lines: // unlike no input, this shows that the log was fetched
		r.Lines = 0
	case r.Lines == 0:
		r.inconclusive = errors.New("is empty")
	case c.garbled.Lines > 0:
		r.inconclusive = fmt.Errorf("is not text with one entry per line: see line %d", c.garbled.First.Line)
	case c.toolError.Lines > 0:
		r.inconclusive = fmt.Errorf("has another program's error in place of a log: %s", c.toolError.Example)
	case !c.recognized:
		r.inconclusive = errors.New("has no line in a log format of etcd or Kubernetes")
	}
	return r
}

// Inconclusive returns why a report without findings is no all-clear, or nil. The text follows the log's
// name.
func (r *Report) Inconclusive() error { return r.inconclusive }
