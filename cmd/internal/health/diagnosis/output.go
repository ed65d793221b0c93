package diagnosis

import (
	"context"
	"encoding/json"
	"regexp"
	"slices"
	"strings"
	"time"

	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/doctor"
	"etcd-steward/internal/term"
)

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
