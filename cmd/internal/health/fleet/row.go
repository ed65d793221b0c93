package fleet

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"etcd-steward/membership/health"
)

// Kinds of findings about objects that cannot be used (docs/monitoring/README.md).
const (
	kindUnreadable = "unreadable"
	kindDamaged    = "damaged"
	kindSignature  = "signature"
	kindSilent     = "daemon-silent"
)

// Bounds of a row.
const (
	maxFindings = 50
	maxText     = 400
)

func newRow(dir string) *Row { return &Row{Cluster: dir, Daemons: []string{}, Findings: []Finding{}} }

// unreadable returns the row of a directory about which nothing is known.
func unreadable(dir string, err error) *Row {
	row := newRow(dir)
	row.add(health.Warning, kindUnreadable, "%v", err)
	return row.conclude()
}

func (r *Row) add(s health.Severity, kind, format string, a ...any) {
	r.addFinding(Finding{Severity: s, Kind: kind, Text: fmt.Sprintf(format, a...)})
}

// addFinding adds a finding, unless another host has reported it.
func (r *Row) addFinding(f Finding) {
	if len(f.Text) > maxText {
		f.Text = strings.ToValidUTF8(f.Text[:maxText], "") + "..."
	}
	if !slices.ContainsFunc(r.Findings, func(o Finding) bool {
		o.Host = f.Host
		return o == f
	}) {
		r.Findings = append(r.Findings, f)
	}
}

// hasFinding reports whether a finding of a kind follows from the repository.
func (r *Row) hasFinding(kind string) bool {
	return slices.ContainsFunc(r.Findings, func(f Finding) bool { return f.Kind == kind && f.Host == "" })
}

// conclude sorts the findings and sets the state.
func (r *Row) conclude() *Row {
	incomplete := r.hasFinding(kindUnreadable)
	rank := func(f Finding) int {
		if f.Kind == kindUnreadable {
			return 2*int(f.Severity) + 1
		}
		return 2 * int(f.Severity)
	}
	slices.SortStableFunc(r.Findings, func(a, b Finding) int { return cmp.Compare(rank(b), rank(a)) })
	r.Findings = r.Findings[:min(len(r.Findings), maxFindings)]
	worst := health.Info
	if len(r.Findings) > 0 {
		worst = r.Findings[0].Severity
	}
	switch {
	case worst == health.Critical:
		r.State = Critical
	case incomplete:
		r.State = Unknown
	case worst == health.Warning:
		r.State = Warning
	case r.Pinned:
		r.State = OK
	default:
		r.State = Unpinned
	}
	return r
}
