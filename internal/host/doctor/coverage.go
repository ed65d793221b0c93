package doctor

import (
	"bytes"
	"errors"
	"fmt"
	"regexp"
	"unicode/utf8"
)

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
