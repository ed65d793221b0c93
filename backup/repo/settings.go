package repo

import (
	"context"
	"fmt"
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

	// SettingsLifetime is three times the interval at which a daemon repeats its document. An older one is of
	// a host that was removed, or that has returned to an earlier release.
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

// SettingsOfRoster returns the documents that the hosts of a roster have signed, in its order. It passes over
// hosts that have stopped before the others.
func SettingsOfRoster(ctx context.Context, r *Repo, roster []trust.Pin,
) (ordered []MasterSettings, err error) {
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

// Limits of the documents of one kind.
const (
	maxPublishedHosts = 32
	maxPublishedDoc   = 4 << 10
	// maxAge is the longest that any of them applies, so a newer one of a host that is gone blocks no longer.
	maxAge = 7 * 24 * time.Hour
)

// Published is a document that each daemon stores about itself, and repeats.
type Published interface {
	Origin() (host string, at time.Time)
}

// PublishedKey returns that of a host's document.
func PublishedKey(prefix, host string) string { return prefix + host + ".json" }

// ReadPublished returns the valid documents of trusted hosts, the most recently stored first.
func ReadPublished[T Published](ctx context.Context, r *Repo, prefix, kind string, format int,
) (all []T, err error) {
	docs := r.Documents()
	listed, err := object.ListNamed(ctx, docs, prefix, func(key string) (string, error) {
		return object.ParseDocumentKey(key, prefix,
			func(host string) (string, error) { return host, trust.ValidateHost(host) },
			func(host string) string { return PublishedKey(prefix, host) })
	})
	if err != nil {
		return nil, err
	}
	type named = object.Named[string]
	listed = slices.DeleteFunc(listed, func(o named) bool { return o.Size > maxPublishedDoc })
	slices.SortStableFunc(listed, func(a, b named) int { return b.Modified.Compare(a.Modified) })
	for _, o := range listed[:min(len(listed), maxPublishedHosts)] {
		doc, err := docs.Read(ctx, o.Key)
		if object.IsRefusal(err) {
			signed, _ := docs.BelievedBy(ctx, trust.Host, o.Key, doc, o.Modified)
			if r.Trust().Obeys(signed) && time.Since(o.Modified) < maxAge {
				return nil, err
			}
		} else if err != nil && !object.Unusable(err) {
			return nil, fmt.Errorf("read %s: %w", o.Key, err)
		}
		var one T
		err = object.Unseal(kind, format, doc, &one)
		host, at := one.Origin()
		if err != nil || host != o.ID || at.After(o.Modified.Add(object.SkewMax)) {
			continue
		}
		signed, believed := docs.BelievedBy(ctx, trust.Host, o.Key, doc, o.Modified)
		if believed && r.Trust().Obeys(signed) && docs.SpeaksFor(signed, host) {
			all = append(all, one)
		}
	}
	return all, nil
}
