package setup

import (
	"context"
	"errors"
	"slices"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/trust"
)

// Hosts are the keys of a roster, by what they are for.
type Hosts struct {
	Masters, Janitors []trust.Pin
	// Earlier are those of machines whose name has joined again with another key.
	Earlier []trust.Pin
}

// SortHosts tells janitors from masters by their daemons' reports, since a roster has no roles. A host
// without a report counts as a master.
func SortHosts(ctx context.Context, r *repo.Repo, roster []trust.Pin) (h Hosts) {
	reports, _, _ := r.Marks().Findings(ctx) // they only choose a label
	for i, pin := range roster {
		isNamesake := func(p trust.Pin) bool { return p.Host == pin.Host }
		isJanitor := func(d coord.DaemonFindings) bool { return d.Host == pin.Host && d.BackupMaxAge == 0 }
		switch {
		case slices.ContainsFunc(roster[i+1:], isNamesake):
			h.Earlier = append(h.Earlier, pin)
		case slices.ContainsFunc(reports, isJanitor):
			h.Janitors = append(h.Janitors, pin)
		default:
			h.Masters = append(h.Masters, pin)
		}
	}
	return h
}

// HasMasters reports whether setup or a daemon has ever used a repository.
func HasMasters(ctx context.Context, r *repo.Repo) (bool, error) {
	if _, err := coord.ReadRoster(ctx, r.Documents(), trust.Key{}); !errors.Is(err, coord.ErrNoRoster) {
		return true, nil // also in doubt
	}
	daemons, err := r.Marks().Daemons(ctx)
	reports, unusable, unread := r.Marks().Findings(ctx)
	return len(daemons)+len(reports)+len(unusable) > 0, errors.Join(err, unread)
}
