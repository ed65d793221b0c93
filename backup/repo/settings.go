package repo

import (
	"context"
	"slices"
	"time"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
)

const (
	settingsPrefix = object.CoordinationPrefix + "settings/"
	settingsKind   = "settings"
	settingsFormat = 1

	// SettingsLifetime is three times the interval at which a daemon repeats its document. An older one is of a host
	// that was removed, or that has returned to an earlier release.
	SettingsLifetime = 3 * time.Hour
)

// MasterSettings has the settings of one master.
type MasterSettings struct {
	Host     string    `json:"host"`
	At       time.Time `json:"at"`
	Notifies bool      `json:"notifies"`
	Pings    bool      `json:"pings"`
	// CAKeys is nil if nobody has chosen.
	CAKeys *bool `json:"ca_keys,omitempty"`
}

// Origin implements Published.
func (m MasterSettings) Origin() (host string, at time.Time) { return m.Host, m.At }

// PublishSettings replaces the document of a master.
func PublishSettings(ctx context.Context, r *Repo, m MasterSettings) error {
	doc, err := r.Documents().Seal(PublishedKey(settingsPrefix, m.Host), settingsKind, settingsFormat, m)
	if err == nil {
		_, err = r.Documents().Write(ctx, PublishedKey(settingsPrefix, m.Host), doc, store.PutOptions{})
	}
	return err
}

// ReadSettings returns the valid documents of trusted hosts, the most recently stored first.
func ReadSettings(ctx context.Context, r *Repo) ([]MasterSettings, error) {
	return ReadPublished[MasterSettings](ctx, r, settingsPrefix, settingsKind, settingsFormat)
}

// SettingsOfRoster returns the documents that the hosts of a roster have signed, in its order. It passes over hosts
// that have stopped before the others.
func SettingsOfRoster(ctx context.Context, r *Repo, roster []trust.Pin) (ordered []MasterSettings, err error) {
	ring := &trust.Ring{}
	for _, pin := range roster {
		ring.Add(pin, trust.Host)
	}
	all, err := ReadSettings(ctx, Judging(r, &trust.Policy{Ring: ring}))
	for _, pin := range roster {
		i := slices.IndexFunc(all, func(m MasterSettings) bool { return m.Host == pin.Host })
		if i >= 0 && all[0].At.Sub(all[i].At) <= SettingsLifetime {
			ordered = append(ordered, all[i])
		}
	}
	return ordered, err
}
