package repo

import (
	"context"
	"fmt"
	"slices"
	"time"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/trust"
)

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
