package verify

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/coord"
	"etcd-steward/backup/damage"
	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/rebuild"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
)

// checkBackup verifies as thoroughly as the options allow, and records the level in v. Its error is about the
// object (see damage.Of) or about the connection to it.
func (o *Options) checkBackup(ctx context.Context, e repo.Entry, v *Verdict, stage string) (err error) {
	m, err := o.Repo.Manifest(ctx, e)
	if err != nil {
		return err
	}
	v.Bytes, v.Signed = m.Object.Size, m.Signed
	if m.Object.Encrypted() && len(o.Identities) == 0 {
		v.Note = "bytes only: without an identity it cannot be decrypted"
		return rebuild.CheckObject(ctx, o.Repo, m, o.Progress.Stage(stage, m.Object.Size))
	}
	content := m.ContentSize()
	space := content
	if o.Boot != nil {
		space += 2*content + walSpace // the copy that etcdutl builds, and what etcd writes to it
	}
	s, err := rebuild.NewScratchDir(o.Scratch, space)
	if err != nil {
		return err
	}
	defer s.Remove(&err)
	path := s.File.Name()
	if o.Boot == nil { // which needs a directory
		path = s.Unlink()
	}
	progress := o.Progress.Stage(stage, m.Object.Size)
	if err := rebuild.FetchSnapshot(ctx, o.Repo, m, s.File, o.Identities, progress, true); err != nil {
		return err
	}
	v.Level = coord.LevelDatabase
	if err := checkDatabase(ctx, m, path); err != nil {
		return err
	}
	o.checkJoin(ctx, m, path, v)
	if err := matchKits(ctx, o.kits, m, path); err != nil || o.Boot == nil {
		return err
	}
	v.Level = coord.LevelDeep
	if v.RestoreSeconds, err = o.Boot(ctx, path, m); err != nil {
		err = fmt.Errorf("boot backup %s: %w", m.ID, err)
		if !errors.Is(err, syscall.ENOSPC) && !errors.Is(err, syscall.EMFILE) &&
			!errors.Is(err, syscall.ENOMEM) {
			return damage.Found(err) // its bytes are good, but it does not serve the expected data
		}
	}
	return err
}

// walSpace is the size of a new member's write-ahead log: two preallocated files of 64 MB.
const walSpace = 128 << 20

// checkDatabase compares a fetched snapshot with its manifest: etcd's trailer, bbolt's own check, and every
// field that can be read from the bytes.
func checkDatabase(ctx context.Context, m *object.Manifest, path string) error {
	g, gctx := errgroup.WithContext(ctx)
	g.Go(func() error { return rebuild.CheckTrailer(gctx, m, path) })
	g.Go(func() error {
		f, err := dbfile.Open(path)
		if err != nil {
			return damage.Found(err)
		}
		return errors.Join(checkFile(gctx, m, f), f.Close())
	})
	if err := g.Wait(); err != nil {
		return fmt.Errorf("backup %s: %w", m.ID, err)
	}
	return nil
}

// checkFile checks the database. Its bytes are the stored ones, so any error is about them.
func checkFile(ctx context.Context, m *object.Manifest, f *dbfile.File) error {
	if err := f.Check(ctx); err != nil {
		return damage.Found(err)
	}
	info, err := f.Info(ctx)
	if err != nil {
		return damage.Found(err)
	}
	got := Database(info, m.Database.SHA256)
	if diff := differences(m.Database, got); diff != "" {
		return damage.Errorf("the database does not match its manifest: %s", diff)
	}
	return nil
}

// differences names each field that differs, as in the manifest.
func differences(want, got object.Database) string {
	var all []string
	w, g := reflect.ValueOf(want), reflect.ValueOf(got)
	for i := range w.NumField() {
		a, b := w.Field(i), g.Field(i)
		same := reflect.DeepEqual(a.Interface(), b.Interface()) || a.Kind() == reflect.Slice &&
			a.Len() == 0 && b.Len() == 0
		if !same {
			name, _, _ := strings.Cut(w.Type().Field(i).Tag.Get("json"), ",")
			all = append(all, fmt.Sprintf("%s is %v, not %v", name, b.Interface(), a.Interface()))
		}
	}
	return strings.Join(all, ", ")
}

// Database returns the fields of a manifest for a database file.
func Database(i dbfile.Info, sum object.SHA256) object.Database {
	return object.Database{
		Revision: i.Revision, CompactRevision: i.CompactRevision, Keys: i.Keys, HashKV: i.HashKV,
		Leases:       i.Leases,
		AuthRevision: i.AuthRevision, AuthEnabled: i.AuthEnabled, Alarms: i.Alarms,
		StorageVersion: i.StorageVersion,
		Size:           i.Size, SHA256: sum,
	}
}

// Backup describes a backup by its manifest and its last verification.
type Backup struct {
	ID          object.SnapshotID `json:"id"`
	Time        time.Time         `json:"time"` // when its stream began
	Timeline    object.Timeline   `json:"timeline"`
	Revision    object.Revision   `json:"revision"`
	Size        int64             `json:"database_bytes,omitempty"`
	Stored      int64             `json:"stored_bytes"`
	Keys        int64             `json:"keys,omitempty"`
	EtcdVersion string            `json:"etcd_version,omitempty"`
	Encrypted   bool              `json:"encrypted"`
	// MadeFrom is the snapshot that a compaction made it from; empty if it was streamed from etcd.
	MadeFrom object.SnapshotID `json:"made_from,omitempty"`
	// NoQuorum is set if the member had no quorum: the last writes may be missing.
	NoQuorum bool `json:"no_quorum,omitempty"`
	// Verified is the last verification; nil if there was none.
	Verified    *coord.Verification `json:"verified,omitempty"`
	LockedUntil time.Time           `json:"locked_until,omitzero"`
	Signed      trust.Verdict       `json:"signed"` // who signed the manifest
	// Stores are the names of the stores in which it is good, if several were listed.
	Stores []string `json:"stores,omitempty"`
	// Compact is the beginning of the snapshot's own history; changelog.UnknownCompact if its manifest is
	// unreadable.
	Compact object.Revision `json:"-"`
	// Recipients are the public keys that it is encrypted to.
	Recipients []string `json:"-"`
	// Unreadable is set if the store does not return the manifest or the data, which may be intact.
	Unreadable bool `json:"unreadable,omitempty"`
	// Problem is the reason why this is no good backup; empty if no problem is known.
	Problem string `json:"problem,omitempty"`

	auth  string // see retention.Item
	newer error  // the refusal of its manifest
}

// Good reports whether no problem is known.
func (b Backup) Good() bool { return b.Problem == "" }

// Newer returns the refusal of a manifest of a newer version, or nil.
func (b Backup) Newer() error { return b.newer }

// Inspect reads a backup's manifest and the result of its last verification.
func Inspect(ctx context.Context, r *repo.Repo, c *repo.Catalog, e repo.Entry) (Backup, error) {
	b, err := describe(ctx, r, c, e)
	if err == nil {
		err = b.checkArchived(ctx, r, e.Data)
	}
	return b, err
}

// describe is Inspect for retention, which also applies to archived data.
func describe(ctx context.Context, r *repo.Repo, c *repo.Catalog, e repo.Entry) (Backup, error) {
	out := Backup{
		ID: e.ID, Time: e.Time(), Timeline: e.Timeline, Revision: e.Revision, Stored: e.Data.Size,
		Encrypted: e.Encrypted, Compact: changelog.UnknownCompact,
	}
	m, err := r.Inspect(ctx, e)
	if problem, about := damage.Of(ctx, err); about {
		out.Problem, out.Unreadable = problem, errors.Is(err, store.Unreadable)
		if object.IsRefusal(err) {
			out.newer = err
		} else if errors.Is(err, object.ErrNewerFormat) {
			out.Signed, _ = trust.VerdictOf(err)
		}
		return out, nil
	}
	if err != nil {
		return out, err
	}
	out.Size, out.Keys, out.EtcdVersion = m.Database.Size, m.Database.Keys, m.Source.EtcdVersion
	out.Compact, out.Signed, out.Recipients = m.Database.CompactRevision, m.Signed, m.Object.Recipients
	out.auth = fmt.Sprint(m.Database.AuthRevision, m.Database.AuthEnabled) // enabling keeps the revision
	if m.MadeFrom != nil {
		out.MadeFrom = m.MadeFrom.Snapshot
	}
	out.NoQuorum, out.LockedUntil = !m.Source.Quorum, m.RetainUntil
	if _, marked := c.Verified[e.ID]; !marked {
		return out, nil
	}
	v, ok, err := r.Marks().Verification(ctx, e.ID)
	if _, about := damage.Of(ctx, err); about {
		return out, nil // a damaged result says nothing about the backup; a verification reports it
	}
	if ok && err == nil {
		out.Verified = &v
		if !v.OK {
			out.Problem = v.Problem
		}
	}
	return out, err
}
