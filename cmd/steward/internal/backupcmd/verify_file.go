package backupcmd

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"etcd-steward/backup/foreign"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/verify"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/term"
)

// A fileVerdict describes a file that has passed its checks.
type fileVerdict struct {
	OK          bool            `json:"ok"`
	File        string          `json:"file"`
	Format      string          `json:"format"`
	Origin      string          `json:"origin"`
	Time        time.Time       `json:"time,omitzero"`
	EtcdVersion string          `json:"etcd_version,omitempty"`
	Members     []string        `json:"members,omitempty"`
	Database    object.Database `json:"database"`
	Checked     []string        `json:"checked"`
	Warnings    []string        `json:"warnings,omitempty"`
}

func (o *verifyOptions) verifyFile(ctx context.Context, s *command.Call) error {
	if len(s.Arguments) > 0 {
		return s.Usage("IDs cannot be combined with --from-file")
	}
	f, err := o.file.Examine(ctx, s.Session)
	if err != nil {
		return foreign.Wanting(err)
	}
	defer f.Close()
	info, err := f.Check(ctx)
	if err != nil {
		return err
	}
	v := fileVerdict{
		OK: true, File: f.Name, Format: f.Format(), Origin: f.Origin(), Time: f.Time, Warnings: f.Warnings,
		EtcdVersion: cmp.Or(f.Raft.StorageVersion, f.Raft.ClusterVersion),
		Database:    verify.Database(info, f.SHA256), Checked: []string{"pages", "records"},
	}
	for _, m := range f.Raft.Members {
		v.Members = append(v.Members, cmp.Or(m.Name, fmt.Sprintf("%x", m.ID)))
	}
	if f.Hashed && f.WAL == "" {
		v.Checked = append(v.Checked, "SHA-256")
	}
	if o.deep {
		if err := bootFile(ctx, f, v.Database); err != nil {
			return err
		}
		v.Checked = append(v.Checked, "a restore by etcdutl")
	}
	return s.Answer(v, v.print)
}

// bootFile works on a link, since the scratch etcd gets a directory beside the snapshot.
func bootFile(ctx context.Context, f *foreign.File, want object.Database) error {
	dir, err := f.NewDir()
	if err != nil {
		return err
	}
	if free, err := disk.FreeSpace(dir); err != nil || free < f.Size+bootSpace {
		return f.Explain(cmp.Or(err, fmt.Errorf("%w for a scratch etcd", disk.ErrReserve)))
	}
	target, err := filepath.Abs(f.DB)
	link := filepath.Join(dir, "db")
	if err := cmp.Or(err, os.Symlink(target, link)); err != nil {
		return err
	}
	_, err = session.DeepBoot()(ctx, link, &object.Manifest{Database: want})
	return f.Explain(err)
}

// bootSpace is for two segments of the scratch etcd's log.
const bootSpace = 128<<20 + disk.Reserve

func (v fileVerdict) print(p *term.Page) {
	d, written := v.Database, ""
	if !v.Time.IsZero() {
		written = term.Time(v.Time)
	}
	p.Fields("File", v.File, "Format", v.Format, "Origin", v.Origin, "File of", written,
		"etcd", strings.TrimSuffix(v.EtcdVersion, ".0"), "Members", strings.Join(v.Members, ", "),
		"Revision", fmt.Sprintf("%d, HashKV %08x", d.Revision, d.HashKV),
		"Size", term.Bytes(d.Size)+", "+term.Counted(int(d.Keys), "key", "keys"),
		"Checked", strings.Join(v.Checked, ", "), "Result", "ok")
}
