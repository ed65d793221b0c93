package config

import (
	"fmt"
	"slices"
	"strings"

	"github.com/xrash/smetrics"
)

// problem is one error in the configuration and its origin.
type problem struct {
	At   Origin
	Text string
}

// String returns "steward.yaml:12: text" or "--flag: text".
func (p problem) String() string {
	where := p.At.String()
	if p.At.Kind == originDefault || p.At.Kind == "" {
		where = p.At.Name // the file that lacks the field
	}
	return strings.TrimPrefix(where+": "+p.Text, ": ")
}

// Problems are all errors in the configuration, in the order of the file.
type Problems []problem

// Error returns one line per problem.
func (ps Problems) Error() string {
	const maxShown = 50
	var lines []string
	for _, p := range ps[:min(len(ps), maxShown)] {
		lines = append(lines, fmt.Sprintf("%.1000s", p)) // it can quote a value of any length
	}
	if len(ps) > maxShown {
		lines = append(lines, fmt.Sprintf("and %d more", len(ps)-maxShown))
	}
	return strings.Join(lines, "\n")
}

// err returns the problems in the order of the file, or nil if there are none.
func (ps Problems) err() error {
	if len(ps) == 0 {
		return nil
	}
	slices.SortStableFunc(ps, func(a, b problem) int { return a.At.Line - b.At.Line })
	return ps
}

func (ps *Problems) add(at Origin, format string, args ...any) {
	*ps = append(*ps, problem{At: at, Text: fmt.Sprintf(format, args...)})
}

// nearest returns the known name that a misspelt one probably stands for, or "".
func nearest(wrong string, known []string) string {
	best, distance := "", len(wrong)/3+2
	for _, k := range known {
		if d := smetrics.WagnerFischer(strings.ToLower(wrong), k, 1, 1, 1); d < distance {
			best, distance = k, d
		}
	}
	return best
}
