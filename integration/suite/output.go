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

// unmark removes the frames, and the two marks around the message of an error.
var unmark = strings.NewReplacer(frame, "", "\x0f", "", "\x0e", "")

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
	tests     []string // one, or all of a process that has failed as a whole
	outcome   outcome
	took      time.Duration
	lastWords string // of a test that has failed or was skipped
}

func verdictsOf(j job, res result) (verdicts []verdict) {
	output := unmark.Replace(res.output)
	explained := false
	for _, m := range verdictLine.FindAllStringSubmatch(res.output, -1) {
		test := m[2]
		took, _ := time.ParseDuration(m[3])
		v := verdict{selection: j.selection, tests: []string{test}, outcome: outcome(m[1]), took: took}
		switch v.outcome {
		case failed:
			v.lastWords = lastWords(output, test)
			explained = true
		case skipped:
			v.lastWords = skipReason(output, test)
		}
		verdicts = append(verdicts, v)
	}
	if res.err != nil && !explained { // a timeout, a crash, or the wrapper
		verdicts = append(verdicts, verdict{selection: j.selection, tests: j.tests, outcome: failed})
	}
	return verdicts
}

// messagesOf returns what a test and its subtests have said. Parallel tests take turns in the output.
func messagesOf(output, test string) (messages []string) {
	speaker := ""
	for line := range strings.Lines(output) {
		switch {
		case strings.HasPrefix(line, "=== "):
			words := strings.Fields(line)
			speaker = words[len(words)-1]
		case speaker != test && !strings.HasPrefix(speaker, test+"/"):
		case messageLine.MatchString(line):
			messages = append(messages, line)
		case strings.HasPrefix(line, "        ") && len(messages) > 0:
			messages[len(messages)-1] += line
		}
	}
	return messages
}

func skipReason(output, test string) string {
	messages := messagesOf(output, test)
	if len(messages) == 0 {
		return ""
	}
	return strings.TrimSpace(messageLine.ReplaceAllString(messages[len(messages)-1], ""))
}

var (
	routineLine = regexp.MustCompile(`^\s*(=== |--- PASS|--- SKIP)`)
	messageLine = regexp.MustCompile(`^ +\w+\.go:\d+: `)
)

// digest shortens the output of a failed job. A test with machines logs thousands of lines, and Go does not
// mark the one that failed it. So this keeps the last message of each line of code, cut in the middle.
func digest(output string) string {
	const edge = 1000
	var messages []string
	for line := range strings.Lines(output) {
		switch place := messageLine.FindString(line); {
		case routineLine.MatchString(line):
		case place != "":
			messages = slices.DeleteFunc(messages, func(m string) bool { return strings.HasPrefix(m, place) })
			messages = append(messages, line)
		case strings.HasPrefix(line, "        ") && len(messages) > 0:
			messages[len(messages)-1] += line
		default:
			messages = append(messages, line)
			if strings.HasPrefix(line, "--- FAIL") && len(messages) > 1 {
				messages[len(messages)-2] = "\n" + messages[len(messages)-2] // no later message replaces it
			}
		}
	}
	for i, m := range messages {
		messages[i] = shorten(m, edge)
	}
	return strings.Join(messages, "")
}

// lastWords returns the end of what the files of a test have said before it failed. It is repeated at the end
// of the run, since a CI service may show only that. The lab's logs of servers follow a failure, and are
// left out.
func lastWords(output, test string) string {
	const kept, edge = 2, 600
	// The last messages of a test can be those of a parallel subtest that has passed.
	failedSubtest := regexp.MustCompile(`--- FAIL: (` + regexp.QuoteMeta(test) + `/\S+)`).FindStringSubmatch(output)
	if failedSubtest != nil {
		test = failedSubtest[1]
	}
	messages := slices.DeleteFunc(messagesOf(output, test), func(m string) bool {
		return !strings.Contains(messageLine.FindString(m), "_test.go:")
	})
	var words strings.Builder
	for _, m := range messages[max(0, len(messages)-kept):] {
		words.WriteString(shorten(m, edge))
	}
	return words.String()
}

// shorten keeps that many bytes at each end of a message.
func shorten(message string, edge int) string {
	if len(message) <= 2*edge {
		return message
	}
	return message[:edge] + " [...] " + message[len(message)-edge:]
}
