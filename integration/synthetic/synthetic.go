// Package synthetic generates the repository of a Kubernetes cluster of any size and age, without a server.
// It is encrypted and signed, and has snapshots, a segment every ten seconds, a proof and an index every
// hour, and a summary of its log.
//
// The cluster is quiet: 100 nodes have about 85 MB and 20 changes a second, and 1,000 nodes about 820 MB and
// 140. etcd is compacted every five minutes. Ten minutes before the end, the namespace shop is deleted, which
// takes 40 seconds. The ConfigMap team-1/settings is edited 50, 20 and 1 hours before the end, and
// team-2/replaced is deleted and created again 10 hours before it.
//
// The seed and the end determine all keys and values. The identity and the signing key are always new.
package synthetic

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"time"

	"filippo.io/age"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
	"etcd-steward/integration/lab"
)

const (
	// Cluster is the repository's name in its store, and steward's default.
	Cluster = "main"
	// model is part of the names in a cache. Raise it if the same options give another repository.
	model = 2

	host       = "generator"
	resultFile = "repository.json"
	// warmUp precedes the history, so that events expire from its beginning.
	warmUp = 70 * time.Minute
)

// Options describe a cluster and its backups.
type Options struct {
	Nodes int
	// History is the length of the change log, which begins at a snapshot. It must exceed ten minutes.
	History time.Duration
	// SnapshotAge is the time from the newest snapshot to the end, and SnapshotEvery that between two
	// snapshots. Both are six hours by default.
	SnapshotAge, SnapshotEvery time.Duration
	Seed                       uint64
	// End is the present by default.
	End time.Time
}

// A Repository describes a generated repository and its source.
type Repository struct {
	// Dir has all files, and can be moved.
	Dir string `json:"-"`
	// Recipient can be decrypted with IdentityFile. Pin is the line of trust.hosts for the signer.
	Recipient, Pin string
	Timeline       object.Timeline
	// End and Revision are those of the last segment.
	End      time.Time
	Revision object.Revision
	// BeforeDeletion is the last revision at which the namespace shop was active.
	BeforeDeletion object.Revision
	// Snapshots are in the order of their revisions.
	Snapshots []*object.Manifest
	// Log counts all segments, and Needed those with changes after the newest snapshot.
	Log, Needed Volume
	// DatabaseSize and Keys are those of Database.
	DatabaseSize, Keys int64
}

// A Volume counts a part of the change log. RawBytes are those of its events.
type Volume struct{ Segments, Events, RawBytes, StoredBytes int64 }

// Store returns the directory store. Commands that write to a store need a copy.
func (r *Repository) Store() string { return filepath.Join(r.Dir, "store") }

// IdentityFile returns the path of the age identity.
func (r *Repository) IdentityFile() string { return filepath.Join(r.Dir, "identity") }

// Database returns the path of the source's db file at the end. It has five to ten minutes of history, and no
// free pages.
func (r *Repository) Database() string { return filepath.Join(r.Dir, "source.db") }

// Newest returns the newest snapshot.
func (r *Repository) Newest() *object.Manifest { return r.Snapshots[len(r.Snapshots)-1] }

func (o Options) withDefaults() Options {
	o.SnapshotEvery = cmp.Or(o.SnapshotEvery, 6*time.Hour)
	o.SnapshotAge = min(cmp.Or(o.SnapshotAge, 6*time.Hour), o.History)
	o.End = cmp.Or(o.End, time.Now()).UTC().Truncate(time.Second)
	return o
}

// Medium has the three days of log that the default retention keeps.
func Medium() Options { return Options{Nodes: 100, History: 75 * time.Hour} }

// Large has a database and a log that together exceed etcd's default quota.
func Large() Options { return Options{Nodes: 1000, History: 6 * time.Hour} }

// Cached returns a repository below STEWARD_REPOSITORIES or bin/repositories, and generates it if it is
// missing. It ignores the option End if the repository exists.
func Cached(ctx context.Context, o Options) (*Repository, error) {
	o = o.withDefaults()
	cache := os.Getenv("STEWARD_REPOSITORIES")
	if cache == "" {
		cache = lab.Path("bin/repositories")
	}
	dir, err := filepath.Abs(filepath.Join(cache, fmt.Sprintf("v%d-nodes%d-%v-every%v-age%v-seed%d",
		model, o.Nodes, o.History, o.SnapshotEvery, o.SnapshotAge, o.Seed)))
	if err != nil {
		return nil, err
	}
	unlock, err := lab.LockFile(dir + ".lock")
	if err != nil {
		return nil, err
	}
	defer unlock()
	if doc, err := os.ReadFile(filepath.Join(dir, resultFile)); err == nil {
		r := &Repository{Dir: dir}
		return r, json.Unmarshal(doc, r)
	}
	if err := os.RemoveAll(dir); err != nil { // the remains of an interrupted run
		return nil, err
	}
	return Generate(ctx, dir, o)
}

// Generate writes a repository into an empty or missing directory, whose path must be absolute.
func Generate(ctx context.Context, dir string, o Options) (*Repository, error) {
	o = o.withDefaults()
	if o.Nodes < 1 || o.History <= deletedAgo || o.History%flushEvery != 0 || o.SnapshotAge < flushEvery ||
		o.SnapshotEvery < flushEvery {
		return nil, fmt.Errorf("generate a repository: invalid options %+v", o)
	}
	r := &Repository{Dir: dir, End: o.End, Timeline: object.Timeline{Cluster: 0x5e1f_c0de_0000_0001, Cut: 1}}
	c := &cluster{etcd: newEtcd(o.End.Add(-o.History - warmUp)), rand: rand.New(rand.NewPCG(o.Seed, 0))}
	rec, err := newRecorder(ctx, r, c.etcd)
	if err == nil {
		c.populate(o.Nodes)
		c.scheduleEdits(o.End, &r.BeforeDeletion)
		err = rec.run(ctx, o)
	}
	var doc []byte
	if err == nil {
		doc, err = json.Marshal(r)
	}
	if err != nil {
		return nil, fmt.Errorf("generate a repository: %w", err)
	}
	return r, os.WriteFile(filepath.Join(dir, resultFile), doc, 0o644)
}

// newIdentity writes the identity, and returns its recipient.
func (r *Repository) newIdentity() (age.Recipient, error) {
	id, err := age.GenerateX25519Identity()
	if err != nil {
		return nil, err
	}
	r.Recipient = id.Recipient().String()
	return id.Recipient(), os.WriteFile(r.IdentityFile(), []byte(id.String()+"\n"), 0o600)
}

// openSigning opens the repository in a directory store for writing.
func (r *Repository) openSigning(ctx context.Context, dir string, now func() time.Time) (*repo.Repo, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	signer, err := trust.LoadOrCreateSigner(filepath.Join(r.Dir, "signing-key"))
	if err != nil {
		return nil, err
	}
	pin, ring := trust.Pin{Host: host, Key: signer.Key()}, &trust.Ring{}
	ring.AddOwn(pin)
	r.Pin = pin.String()
	st, err := store.Open(ctx, store.Config{URL: "file://" + dir})
	if err != nil {
		return nil, err
	}
	opened, err := repo.Open(ctx, backdated{st, dir, now}, Cluster)
	if err != nil {
		return nil, err
	}
	own := func() (*trust.Signer, error) { return signer, nil }
	return opened.Trusting(&trust.Policy{Ring: ring, Signer: own}), nil
}

// backdated gives objects the simulated time, since steward compares their names with the store's dates.
type backdated struct {
	store.Store
	dir string
	now func() time.Time
}

func (b backdated) Put(ctx context.Context, key string, src store.Source, o store.PutOptions,
) (store.Info, error) {
	info, err := b.Store.Put(ctx, key, src, o)
	if err != nil {
		return info, err
	}
	return info, os.Chtimes(filepath.Join(b.dir, key), b.now(), b.now())
}
