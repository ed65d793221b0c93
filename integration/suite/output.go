package main

import (
	"regexp"
	"slices"
	"strings"
	"time"
)

// With -test.v=test2json, the testing package frames its own lines, so that a test's output cannot pass for
// one. Subtests are not counted.
const frame = "\x16"

// It also puts these marks around the message of an error, which tells it from one that is only logged.
const errorBegin, errorEnd = "\x0f", "\x0e"

var unmark = strings.NewReplacer(frame, "", errorBegin, "", errorEnd, "")

var verdictLine = regexp.MustCompile(frame + `--- (PASS|FAIL|SKIP): ([^/\s]+) \((\S+s)\)`)

// An outcome is how a test ended, in the testing package's word. An example without output has none.
type outcome string

const (
	passed  outcome = "PASS"
	failed  outcome = "FAIL"
	skipped outcome = "SKIP"
)

type verdict struct {
	*selection
	tests   []string // one, or all of a process that has failed as a whole
	outcome outcome
	took    time.Duration
	reason  string // of a test that has failed or was skipped
}

func verdictsOf(j job, res result) (verdicts []verdict) {
	explained := false
	for _, m := range verdictLine.FindAllStringSubmatch(res.output, -1) {
		test := m[2]
		took, _ := time.ParseDuration(m[3])
		v := verdict{selection: j.selection, tests: []string{test}, outcome: outcome(m[1]), took: took}
		switch v.outcome {
		case failed:
			v.reason = cause(res.output, test)
			explained = true
		case skipped:
			v.reason = skipReason(res.output, test)
		}
		verdicts = append(verdicts, v)
	}
	if res.err != nil && !explained { // a timeout, a crash, or the wrapper
		verdicts = append(verdicts, verdict{selection: j.selection, tests: j.tests, outcome: failed})
	}
	return verdicts
}

// A message is what one call of t.Log, t.Error or the like has printed, or any other line of the output.
type message struct {
	speaker string // the test or subtest
	place   string // file and line; empty for other lines
	text    string
	isError bool
}

var (
	routineLine = regexp.MustCompile(`^\s*--- (PASS|SKIP)`)
	messageLine = regexp.MustCompile(`^ +\w+\.go:\d+: `)
)

// messagesIn splits the output of a job, in which parallel tests take turns.
func messagesIn(output string) (messages []message) {
	speaker := ""
	for marked := range strings.Lines(output) {
		line := unmark.Replace(marked)
		switch place := messageLine.FindString(line); {
		case strings.HasPrefix(line, "=== "):
			words := strings.Fields(line)
			speaker = words[len(words)-1]
		case routineLine.MatchString(line):
		case place == "" && strings.HasPrefix(line, "        ") && len(messages) > 0:
			messages[len(messages)-1].text += line
		default:
			messages = append(messages, message{speaker, place, line, strings.HasPrefix(marked, errorBegin)})
		}
	}
	return messages
}

// messagesOf returns what a test and its subtests have said.
func messagesOf(output, test string) []message {
	return slices.DeleteFunc(messagesIn(output), func(m message) bool {
		return m.place == "" || m.speaker != test && !strings.HasPrefix(m.speaker, test+"/")
	})
}

func skipReason(output, test string) string {
	messages := messagesOf(output, test)
	if len(messages) == 0 {
		return ""
	}
	last := messages[len(messages)-1]
	return strings.TrimSpace(strings.TrimPrefix(last.text, last.place))
}

// digest shortens the output of a failed job. A test with machines logs thousands of lines, so this keeps the
// first error and the last message of each line of code, cut in the middle.
func digest(output string) string {
	messages := messagesIn(output)
	firstError, last := map[string]int{}, map[string]int{}
	for i, m := range messages {
		if _, found := firstError[m.place]; m.isError && !found {
			firstError[m.place] = i
		}
		last[m.place] = i
	}
	var kept []message
	for i, m := range messages {
		if m.place == "" || i == last[m.place] || m.isError && i == firstError[m.place] {
			kept = append(kept, m)
		}
	}
	return join(kept, 1000)
}

// cause returns a test's first error, and what the same subtest had said before it. A test can go on long
// after an error. The cause is repeated at the end of the run, since a CI service may show only that.
func cause(output, test string) string {
	const kept = 2
	messages := messagesOf(output, test)
	if i := slices.IndexFunc(messages, func(m message) bool { return m.isError }); i >= 0 {
		speaker := messages[i].speaker
		messages = slices.DeleteFunc(messages[:i+1], func(m message) bool { return m.speaker != speaker })
	}
	return join(messages[max(0, len(messages)-kept):], 600)
}

func join(messages []message, edge int) string {
	var text strings.Builder
	for _, m := range messages {
		text.WriteString(shorten(m.text, edge))
	}
	return text.String()
}

// shorten keeps that many bytes at each end of a message.
func shorten(message string, edge int) string {
	if len(message) <= 2*edge {
		return message
	}
	return message[:edge] + " [...] " + message[len(message)-edge:]
}
