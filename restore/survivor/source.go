package survivor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/foreign"
	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/rootdir"
)

// open reads a source. Anything but a data directory is searched for one, or for a snapshot.
func (c *Case) open(ctx context.Context, s Source) (*Directory, error) {
	st, err := os.Stat(s.Path)
	isDir, parts := err == nil && st.IsDir(), findFiles(s.Path, s.WALDir)
	switch {
	case errors.Is(err, os.ErrPermission):
		return nil, fail.New(fail.Usage, err, "run it as root")
	case isDir && (s.Stop != "" || s.WALDir != "" || disk.Exists(parts.snap()) || disk.Exists(parts.wal)):
		return read(ctx, c.options.Checker, s.Path, parts)
	case err != nil && s.WALDir != "":
		return nil, fail.New(fail.Usage, err, "name a data directory with --from")
	case s.WALDir != "":
		return nil, fail.New(fail.Usage, fmt.Errorf("%s is a file, and has no WAL directory", s.Path),
			"pass --wal-dir only with a data directory")
	case err == nil && st.Mode().IsRegular():
		if _, err := rootdir.Resolve(s.Path); err != nil { // another user's link
			return nil, err
		}
	}
	f, err := c.unpack(ctx, s.Path)
	switch {
	case isDir && errors.Is(err, foreign.ErrNoDatabase): // an empty one is listed beside the others
		return read(ctx, c.options.Checker, s.Path, parts)
	case errors.Is(err, dbfile.ErrDamaged),
		f != nil && fail.ExitCode(err) == fail.Wanting && len(c.options.From) > 1: // another one may be whole
		d := &Directory{Path: s.Path, Damage: err.Error(), Archived: true}
		if st != nil && st.Mode().IsRegular() { // it may be a plain db file, whose pages can be salvaged
			d.db = s.Path
		}
		return d, nil
	case errors.Is(err, os.ErrNotExist):
		return nil, fail.New(fail.Usage, err, "name a data directory with --from")
	case errors.Is(err, foreign.ErrNoDatabase):
		return nil, fail.New(fail.Usage, err, fail.AdviceOf(err))
	case err != nil:
		return nil, err
	}
	return readArchived(ctx, c.options.Checker, f)
}

func (c *Case) unpack(ctx context.Context, name string) (f *foreign.File, err error) {
	o := c.options
	if err := RefuseV2Snapshot(name); err != nil {
		return nil, err
	}
	if o.Unpack != nil {
		f, err = o.Unpack(ctx, name)
	} else {
		f, err = foreign.Open(ctx, name, foreign.Options{Scratch: filepath.Dir(o.To)})
	}
	if err != nil {
		return nil, err
	}
	switch c.unpacked = append(c.unpacked, f); {
	case f.WAL != "":
		return f, nil
	case o.SkipHashCheck:
		return f, f.Seal(ctx, foreign.AcceptReopened)
	}
	return f, f.Seal(ctx, foreign.AcceptCopied)
}

func readArchived(ctx context.Context, c Checker, f *foreign.File) (*Directory, error) {
	d, err := read(ctx, c, f.Name, files{f.DB, f.WAL})
	if err != nil {
		return nil, f.Explain(err)
	}
	d.Archived, d.Damage = true, strings.ReplaceAll(d.Damage, f.DB, "snap/db")
	return d, nil
}

// withoutOutrun ignores the members that run if they must have all writes of a directory, and have not
// reached its revision. It then returns theirs. They are another cluster: etcd derives its IDs from its
// settings, so members that start on empty disks get the same ones. Less than a quorum may merely lag.
func withoutOutrun(running []Running, d *Directory) (_ []Running, newest object.Revision) {
	others := 0
	voters := slices.DeleteFunc(slices.Clone(d.Members), func(m dbfile.Member) bool { return m.Learner })
	for _, r := range running {
		if d.Cluster != 0 && r.Cluster != d.Cluster {
			continue
		}
		if r.Revision == 0 || r.Revision >= d.Info.Revision {
			return running, 0
		}
		newest = max(newest, r.Revision)
		others++
	}
	if !d.Archived && 2*others <= len(voters) {
		return running, 0
	}
	return nil, newest
}

// ErrLogUnused is returned by [ApplyLog] if the database is usable, but may lack the last writes.
var ErrLogUnused = errors.New("the write-ahead log cannot be applied")

// ApplyLog replaces the database of a data directory by a copy that has all writes of its log. No etcd is
// needed if the database has them already. Of the options, it uses Checker, Programs and Own. SkipHashCheck
// accepts a damaged log up to the damage, and Force a database that is known to lack writes.
func ApplyLog(ctx context.Context, o Options, f *foreign.File) error {
	d, err := readArchived(ctx, o.Checker, f)
	if err == nil {
		err = d.refuseV2()
	}
	if err != nil {
		return err
	}
	if d.Doubt != "" {
		f.Warnings = append(f.Warnings, "the data is damaged, and any key may be missing or outdated: "+d.Doubt)
	}
	switch {
	case d.Damage != "", d.Doubt != "" && o.Force == "":
		return fail.New(fail.Wanting, fmt.Errorf("the data of %s cannot be used: %s", f.Name, cmp.Or(d.Damage, d.Doubt)),
			hint.F("use another backup, or save what is left: {steward restore survivor --from %s}; "+
				"if these are the files of a running etcd, stop it and copy them again", f.Name))
	case d.Flaw != "":
		return fmt.Errorf("%w: %s", ErrLogUnused, d.Flaw)
	case d.LogDamage != "" && !o.SkipHashCheck:
		return fmt.Errorf("%w beyond index %d: %s", ErrLogUnused, d.Last.Index, d.LogDamage)
	case d.LogDamage != "":
		f.Warnings = append(f.Warnings, d.missing())
	case d.torn:
		f.Warnings = append(f.Warnings,
			"the write-ahead log ends inside a record: harmless after a crash, but if the copy was cut short, writes are missing")
	}
	if d.Last.Index <= d.Applied.Index {
		return nil
	}
	dir, err := f.NewDir()
	if err != nil {
		return err
	}
	o.To = filepath.Join(dir, "db")
	c := &Case{Verdict: Verdict{Ranked: []*Directory{d}}, options: o}
	if _, err := c.Recover(ctx); errors.Is(err, disk.ErrReserve) {
		return f.Explain(err)
	} else if err != nil {
		return fmt.Errorf("%w: %w", ErrLogUnused, err)
	}
	f.Replace(o.To)
	return nil
}
