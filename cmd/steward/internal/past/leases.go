package past

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"

	"etcd-steward/backup"
	"etcd-steward/backup/point"
	"etcd-steward/backup/rebuild/keys"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
	"etcd-steward/internal/probe"
	"etcd-steward/restore/kube"
)

const (
	// maxLeased bounds the keys with a lease that are compared.
	maxLeased = 200_000
	// glance bounds each of the searches that tell whether a snapshot must be fetched.
	glance = 3 * time.Second
)

// A Fate is what has become of a key that has a lease at a restore point.
type Fate int

// The fates, from the gravest.
const (
	Taken Fate = iota // it exists with another lease, or with none
	Gone
	Kept
)

// A LeasedKey has a lease at a restore point.
type LeasedKey struct {
	Key   string
	Lease int64
	Fate  Fate
}

// Leases are those of a restore point, compared with a later state.
type Leases struct {
	// Keys are sorted by fate and name. They are not read if there is no reason to. If nothing later is
	// known, all count as kept.
	Keys []LeasedKey
	// Live reports that the later state is that of the running cluster. Otherwise it is Stored, if that is
	// set.
	Live   bool
	Stored *point.Located
	// Denied reports that a running cluster refuses steward's login.
	Denied bool
}

// LeaseOptions say where later states of a restore point are found.
type LeaseOptions struct {
	// Live reaches the present cluster; it has no endpoints if none is known.
	Live probe.Access
	// Scratch returns the directory for snapshots.
	Scratch func() (string, error)
	// Kubernetes reports that an API server is known to use this etcd.
	Kubernetes bool
	// Thorough also searches an etcd of Kubernetes whose change log shows no other client.
	Thorough bool
}

// CompareLeases compares the leased keys of a restore point with the latest state that is known. It leaves
// out the keys of Kubernetes, whose components expect them to return. It closes a file.
func (r *Repo) CompareLeases(ctx context.Context, at *point.Located, o LeaseOptions) (l Leases, err error) {
	d := &Sides{Repo: r}
	defer func() { err = errors.Join(err, d.Close()) }()
	if r.file != nil {
		d.Before, d.close = sourceAt(r.file, at), append(d.close, r.file.Close)
	} else {
		d.Before = d.fetching(at, o.Scratch)
	}
	if r.file == nil && !at.Rebuilt() && at.Snapshot.Database.Leases == 0 {
		return l, nil
	}
	end, newest := r.laterOf(ctx, at, at.Timeline), r.laterOf(ctx, at, object.Timeline{})
	if end.Revision > newest.Revision {
		newest = end
	}
	kubernetes, others := r.clientsBetween(ctx, at, end.Revision)
	ordinary := !others && !o.Thorough
	if ordinary && (kubernetes || o.Kubernetes) {
		return l, nil
	}
	switch l.Live, l.Denied = d.openIfAhead(ctx, newest, o.Live); {
	case l.Live && ordinary && servesKubernetes(ctx, d.After):
		return l, nil
	case l.Live:
	case newest != at:
		l.Stored, d.After = newest, d.fetching(newest, o.Scratch)
	case r.file == nil && !at.AsOf.IsZero() && !l.Denied: // it is the newest point that a recorder has seen
		return l, nil
	}
	l.Keys, err = d.compareLeases(ctx)
	return l, err
}

// laterOf returns the newest point of a timeline, or the default one, if that is after at; otherwise at.
func (r *Repo) laterOf(ctx context.Context, at *point.Located, timeline object.Timeline) *point.Located {
	newest, err := r.Locate(ctx, point.Point{Timeline: timeline})
	if err != nil || newest.Revision <= at.Revision {
		return at
	}
	return newest
}

// fetching returns the keys of a restore point, whose snapshot is fetched once they are read.
func (d *Sides) fetching(at *point.Located, scratch func() (string, error)) kube.Source {
	open := func(ctx context.Context) (v *sharedView, err error) {
		if d.Repo.View.Scratch, err = scratch(); err != nil {
			return nil, err
		}
		return d.Repo.shareView(ctx, at.Snapshot)
	}
	return func(ctx context.Context, r keys.Range) iter.Seq2[revision.KeyValue, error] {
		v, err := open(ctx)
		if err != nil {
			return func(yield func(revision.KeyValue, error) bool) { yield(revision.KeyValue{}, err) }
		}
		d.close = append(d.close, v.Close)
		return v.Get(ctx, at, r)
	}
}

// isOfKubernetes reports whether an API server has written a key.
func isOfKubernetes(kv revision.KeyValue) bool {
	return bytes.HasPrefix(kv.Key, []byte(kube.DefaultPrefix+"/")) || string(kv.Key) == compactKey ||
		kube.ResemblesObject(kv.Value)
}

// compactKey is written by API servers under any --etcd-prefix.
const compactKey = "compact_rev_key"

// IsOfSteward reports whether a key is one that steward writes for itself: in a restore, a member change, a
// TLS plan or a leader's move. Users may have other keys below /steward/.
func IsOfSteward(key []byte) bool {
	return slices.ContainsFunc([]string{"etcd-steward/", "/etcd-steward/", "/steward/tls/", "/steward/quiet/"},
		func(prefix string) bool { return bytes.HasPrefix(key, []byte(prefix)) })
}

// clientsBetween tells who has written since a restore point, as far as the change log shows it quickly.
func (r *Repo) clientsBetween(ctx context.Context, at *point.Located, last revision.Revision,
) (kubernetes, others bool) {
	ctx, stop := context.WithTimeout(ctx, glance)
	defer stop()
	span := &point.Located{Timeline: at.Timeline, Revision: at.Revision, Top: last}
	_, _ = backup.CountUndone(ctx, span, r.View, func(kv revision.KeyValue) string {
		if isOfKubernetes(kv) {
			kubernetes = true
		} else if !IsOfSteward(kv.Key) {
			others = true
			stop()
		}
		return ""
	})
	return kubernetes, others
}

// openIfAhead makes the running cluster the second side, if it has gone further than a restore point.
func (d *Sides) openIfAhead(ctx context.Context, at *point.Located, etcd probe.Access) (opened, denied bool) {
	if len(etcd.Endpoints) == 0 {
		return false, false
	}
	brief, stop := context.WithTimeout(ctx, glance)
	defer stop()
	v, err := probe.Look(brief, etcd, probe.Options{GivenOnly: true})
	if err != nil {
		return false, false
	}
	denied = slices.ContainsFunc(v.Answers, func(a probe.Answer) bool { return a.AuthRefused })
	for _, a := range v.Answering() {
		cluster := object.ClusterID(a.ClusterID)
		// A file does not tell its cluster.
		related := at.AsOf.IsZero() || cluster == at.Timeline.Cluster || cluster == at.Current.Cluster
		if related && v.Agreed().Quorum && a.Revision > int64(at.Revision) {
			opened = d.OpenLive(ctx, etcd) == nil
			return opened, denied && !opened
		}
	}
	return false, denied
}

func servesKubernetes(ctx context.Context, keysOf kube.Source) bool {
	for _, key := range []string{compactKey, kube.DefaultPrefix + "/namespaces/kube-system"} {
		for _, err := range keysOf(ctx, keys.Range{Key: []byte(key), End: []byte(key + "\x00")}) {
			return err == nil
		}
	}
	return false
}

func (d *Sides) compareLeases(ctx context.Context) (all []LeasedKey, _ error) {
	index := map[string]int{}
	for kv, err := range d.Before(ctx, keys.Prefix("")) {
		switch {
		case err != nil:
			return nil, err
		case kv.Lease == 0 || isOfKubernetes(kv) || IsOfSteward(kv.Key):
		case len(all) == maxLeased:
			return nil, fmt.Errorf("more than %d keys have a lease", maxLeased)
		default:
			index[string(kv.Key)], all = len(all), append(all, LeasedKey{string(kv.Key), kv.Lease, Kept})
		}
	}
	if len(all) == 0 || d.After == nil {
		return all, nil
	}
	for i := range all {
		all[i].Fate = Gone
	}
	span := keys.Range{Key: []byte(all[0].Key), End: []byte(all[len(all)-1].Key + "\x00")}
	for kv, err := range d.After(ctx, span) {
		switch i, leased := index[string(kv.Key)]; {
		case err != nil:
			return nil, err
		case leased && all[i].Lease == kv.Lease:
			all[i].Fate = Kept
		case leased:
			all[i].Fate = Taken
		}
	}
	slices.SortStableFunc(all, func(a, b LeasedKey) int { return int(a.Fate - b.Fate) })
	return all, nil
}
