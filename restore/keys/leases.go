package keys

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/point"
	"etcd-steward/backup/query"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
	"etcd-steward/internal/probe"
	"etcd-steward/restore/kube"
)

const (
	// maxLeased bounds the keys with a lease that are compared.
	maxLeased = 200_000
	// glance bounds the survey of the running cluster.
	glance = 3 * time.Second
)

// A LeaseFate is what has become of a key that has a lease at a restore point.
type LeaseFate int

// The fates, from the gravest.
const (
	LeaseTaken LeaseFate = iota // it exists with another lease, or with none
	LeaseGone
	LeaseKept
)

// A LeasedKey has a lease at a restore point.
type LeasedKey struct {
	Key   string
	Lease int64
	Fate  LeaseFate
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
	// Rebuilt has the leased keys of the restore point, if its database has been rebuilt.
	Rebuilt *Leased
	// Patience bounds the reading of the later state, unless the search is Thorough.
	Patience time.Duration
	// Kubernetes reports that an API server is known to use this etcd.
	Kubernetes bool
	// Thorough also searches an etcd of Kubernetes whose change log shows no other client.
	Thorough bool
}

// ErrNeedsDatabase is returned if only the database of a restore point can tell whether it has locks.
var ErrNeedsDatabase = errors.New("the changes after this point cannot be read")

// Leased are the keys with a lease at a restore point, in order, without those of Kubernetes and steward.
type Leased struct {
	keys []LeasedKey
	err  error
}

// LeasedIn reads the leased keys of a revision from a db file.
func LeasedIn(ctx context.Context, db string, at revision.Revision) *Leased {
	l := &Leased{}
	l.err = dbfile.Read(db, func(f *dbfile.File) error {
		return f.Current(ctx, at, func(_ []byte, r revision.Record) error {
			kv, err := revision.ParseKeyValue(r.Value)
			return cmp.Or(err, l.addIfLeased(kv))
		})
	})
	slices.SortFunc(l.keys, func(a, b LeasedKey) int { return cmp.Compare(a.Key, b.Key) })
	return l
}

func leasedOf(ctx context.Context, keysOf kube.Source) *Leased {
	l := &Leased{}
	for kv, err := range keysOf(ctx, query.Prefix("")) {
		if l.err = cmp.Or(err, l.addIfLeased(kv)); l.err != nil {
			break
		}
	}
	return l
}

func (l *Leased) addIfLeased(kv revision.KeyValue) error {
	switch {
	case kv.Lease == 0 || isOfKubernetes(kv) || IsOfSteward(kv.Key):
	case len(l.keys) == maxLeased:
		return fmt.Errorf("more than %d keys have a lease", maxLeased)
	default:
		l.keys = append(l.keys, LeasedKey{string(kv.Key), kv.Lease, LeaseKept})
	}
	return nil
}

// CompareLeases compares the leased keys of a restore point with the latest state that is known. It leaves
// out the keys of Kubernetes, whose components expect them to return. It closes a file.
func CompareLeases(ctx context.Context, later *LaterHistory, o LeaseOptions) (l Leases, err error) {
	r, at, leased := later.Repo, later.At, o.Rebuilt
	d := &Sides{Repo: r}
	defer func() { err = errors.Join(err, d.Close()) }()
	if r.file != nil {
		d.Before, d.close = sourceAt(r.file, at), append(d.close, r.file.Close)
	} else {
		d.Before = d.fetching(at, later.Scratch)
	}
	switch {
	case leased != nil && (leased.err != nil || len(leased.keys) == 0):
		return l, leased.err
	case r.file == nil && !at.Rebuilt() && at.Snapshot.Database.Leases == 0:
		return l, nil
	}
	// With the leased keys at hand, it no longer saves a download to guess that there are none.
	ordinary := !o.Thorough && leased == nil && !later.readChanges(ctx).byOthers
	if c := later.changes; ordinary && (c.byKubernetes || o.Kubernetes) {
		if c.err != nil {
			return l, fmt.Errorf("%w: %w", ErrNeedsDatabase, c.err)
		}
		return l, nil
	}
	newest := r.laterOf(ctx, later.newest(ctx), point.Point{})
	switch l.Live, l.Denied = d.openIfAhead(ctx, newest, o.Live); {
	case l.Live && ordinary && servesKubernetes(ctx, d.After):
		return l, nil
	case l.Live:
	case newest != at:
		l.Stored, d.After = newest, d.fetching(newest, later.Scratch)
	case r.file == nil && !at.AsOf.IsZero() && !l.Denied: // it is the newest point that a recorder has seen
		return l, nil
	}
	if leased == nil {
		leased = leasedOf(ctx, d.Before)
	}
	l.Keys, err = leased.fates(ctx, d.After, o)
	return l, err
}

// laterOf returns the wanted point if it is after at; otherwise at.
func (r *Repo) laterOf(ctx context.Context, at *point.Located, wanted point.Point) *point.Located {
	newest, err := r.Locate(ctx, wanted)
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
	return func(ctx context.Context, r query.Range) iter.Seq2[revision.KeyValue, error] {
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
	ctx, stop := context.WithTimeout(ctx, LiveTimeout)
	defer stop()
	for _, key := range []string{compactKey, kube.DefaultPrefix + "/namespaces/kube-system"} {
		for _, err := range keysOf(ctx, query.Range{Key: []byte(key), End: []byte(key + "\x00")}) {
			return err == nil
		}
	}
	return false
}

// fates returns the keys with what has become of them in a later state, which may be nil.
func (l *Leased) fates(ctx context.Context, later kube.Source, o LeaseOptions) ([]LeasedKey, error) {
	if l.err != nil {
		return nil, l.err
	}
	all := slices.Clone(l.keys)
	if len(all) == 0 || later == nil {
		return all, nil
	}
	if !o.Thorough {
		var cancel context.CancelFunc
		ctx, cancel = withPatience(ctx, o.Patience)
		defer cancel()
	}
	index := map[string]int{}
	for i := range all {
		index[all[i].Key], all[i].Fate = i, LeaseGone
	}
	span := query.Range{Key: []byte(all[0].Key), End: []byte(all[len(all)-1].Key + "\x00")}
	for kv, err := range later(ctx, span) {
		switch i, leased := index[string(kv.Key)]; {
		case err != nil:
			return nil, cmp.Or(context.Cause(ctx), err)
		case leased && all[i].Lease == kv.Lease:
			all[i].Fate = LeaseKept
		case leased:
			all[i].Fate = LeaseTaken
		}
	}
	slices.SortStableFunc(all, func(a, b LeasedKey) int { return int(a.Fate - b.Fate) })
	return all, nil
}
