package checkup

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"etcd-steward/cmd/internal/health"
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
	maxRowFindings = 50
	maxRowText     = 400
)

func newFleetRow(dir string) *FleetRow {
	return &FleetRow{Cluster: dir, Daemons: []string{}, Findings: []FleetFinding{}}
}

// unreadableRow returns the row of a directory about which nothing is known.
func unreadableRow(dir string, err error) *FleetRow {
	row := newFleetRow(dir)
	row.add(health.Warning, kindUnreadable, "%v", err)
	return row.conclude()
}

func (r *FleetRow) add(s health.Severity, kind, format string, a ...any) {
	r.addFinding(FleetFinding{Severity: s, Kind: kind, Text: fmt.Sprintf(format, a...)})
}

// addFinding adds a finding, unless another host has reported it.
func (r *FleetRow) addFinding(f FleetFinding) {
	if len(f.Text) > maxRowText {
		f.Text = strings.ToValidUTF8(f.Text[:maxRowText], "") + "..."
	}
	if !slices.ContainsFunc(r.Findings, func(o FleetFinding) bool {
		o.Host = f.Host
		return o == f
	}) {
		r.Findings = append(r.Findings, f)
	}
}

// hasFinding reports whether a finding of a kind follows from the repository.
func (r *FleetRow) hasFinding(kind string) bool {
	return slices.ContainsFunc(r.Findings, func(f FleetFinding) bool { return f.Kind == kind && f.Host == "" })
}

// conclude sorts the findings and sets the state.
func (r *FleetRow) conclude() *FleetRow {
	incomplete := r.hasFinding(kindUnreadable)
	rank := func(f FleetFinding) int {
		if f.Kind == kindUnreadable {
			return 2*int(f.Severity) + 1
		}
		return 2 * int(f.Severity)
	}
	slices.SortStableFunc(r.Findings, func(a, b FleetFinding) int { return cmp.Compare(rank(b), rank(a)) })
	r.Findings = r.Findings[:min(len(r.Findings), maxRowFindings)]
	worst := health.Info
	if len(r.Findings) > 0 {
		worst = r.Findings[0].Severity
	}
	switch {
	case worst == health.Critical:
		r.State = FleetCritical
	case incomplete:
		r.State = FleetUnknown
	case worst == health.Warning:
		r.State = FleetWarning
	case r.Pinned:
		r.State = FleetOK
	default:
		r.State = FleetUnpinned
	}
	return r
}
