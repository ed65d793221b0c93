package diagnosis

import (
	"errors"
	"regexp"
	"time"
)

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
