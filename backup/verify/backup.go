package verify

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"syscall"

	"golang.org/x/sync/errgroup"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/damage"
	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/rebuild"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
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
	if err := rebuild.FetchSnapshot(ctx, o.Repo, m, s.File, o.Identities, o.Progress.Stage(stage, m.Object.Size),
		true); err != nil {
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
