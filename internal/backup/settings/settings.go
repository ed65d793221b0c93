// Package settings stores the choices that should be the same on all masters, as each one's daemon has them.
// A document says only whether a master has URLs, since those are secrets.
package settings

import (
	"context"
	"slices"
	"time"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
)

const (
	prefix = object.CoordinationPrefix + "settings/"
	kind   = "settings"
	format = 1

	// Lasts is three times the interval at which a daemon repeats its document. An older one is of a host
	// that was removed, or that has returned to an earlier release.
	Lasts = 3 * time.Hour
)

// Master has the settings of one master.
type Master struct {
	Host     string    `json:"host"`
	At       time.Time `json:"at"`
	Notifies bool      `json:"notifies"`
	Pings    bool      `json:"pings"`
	// CAKeys is nil if nobody has chosen.
	CAKeys *bool `json:"ca_keys,omitempty"`
}

// Origin implements Published.
func (m Master) Origin() (host string, at time.Time) { return m.Host, m.At }

// Publish replaces the document of a master.
func Publish(ctx context.Context, r *repo.Repo, m Master) error {
	doc, err := r.Documents().Seal(Key(prefix, m.Host), kind, format, m)
	if err == nil {
		_, err = r.Documents().Write(ctx, Key(prefix, m.Host), doc, store.PutOptions{})
	}
	return err
}

// Read returns the valid documents of trusted hosts, the most recently stored first.
func Read(ctx context.Context, r *repo.Repo) ([]Master, error) {
	return ReadPublished[Master](ctx, r, prefix, kind, format)
}

// OfRoster returns the documents that the hosts of a roster have signed, in its order. It passes over hosts
// that have stopped before the others.
func OfRoster(ctx context.Context, r *repo.Repo, roster []trust.Pin) (ordered []Master, err error) {
	ring := &trust.Ring{}
	for _, pin := range roster {
		ring.Add(pin, trust.Host)
	}
	all, err := Read(ctx, repo.Judging(r, &trust.Policy{Ring: ring}))
	for _, pin := range roster {
		i := slices.IndexFunc(all, func(m Master) bool { return m.Host == pin.Host })
		if i >= 0 && all[0].At.Sub(all[i].At) <= Lasts {
			ordered = append(ordered, all[i])
		}
	}
	return ordered, err
}
