package backup

import (
	"cmp"
	"context"
	"crypto/sha256"
	"time"

	"filippo.io/age"

	"etcd-steward/backup/foreign"
	"etcd-steward/backup/point"
	"etcd-steward/backup/rebuild"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/verify"
	"etcd-steward/internal/version"
)

// ImportOptions choose the snapshot file, the repository, and the encryption.
type ImportOptions struct {
	Repo *repo.Repo
	// File is a snapshot as `etcdctl snapshot save` writes it. It may be compressed or archived.
	File string
	// Addition, if set, is stored in the archive of an imported directory, and File is not used.
	Addition *Addition
	// Unencrypted must be set if there are no recipients, and only then.
	Recipients  []age.Recipient
	Unencrypted bool
	// Scratch is the working directory.
	Scratch string
	// Host names the machine in the manifest.
	Host string
	// Adopt accepts a file that has no member of the cluster that was backed up last. Where only files are
	// stored, it also makes the file the default.
	Adopt bool
	// Survivor says that the file is what is left of that cluster, which has stopped. It then keeps its ID.
	Survivor bool
	Progress point.Progress
	// SetAside, if set, is called with the reason if the file will not count as a backup.
	SetAside func(why string)
	// Now is time.Now, except in tests.
	Now func() time.Time
}

// Import stores a snapshot file as a backup, after checking all of it. A file that is older than the
// newest backup, or of another history, is never the default restore point.
func Import(ctx context.Context, o ImportOptions) (*object.Manifest, error) {
	if o.Now == nil {
		o.Now = time.Now
	}
	if err := requireDecision(o.Recipients, o.Unencrypted); err != nil {
		return nil, err
	}
	if o.Addition != nil {
		return o.addToArchive(ctx, o.Addition)
	}
	f, err := foreign.Open(ctx, o.File, foreign.Options{Scratch: o.Scratch, Progress: o.Progress})
	if err != nil {
		return nil, foreign.Wanting(err)
	}
	defer f.Close()
	full, err := checkImport(ctx, f)
	if err != nil {
		return nil, foreign.Wanting(err)
	}
	place, err := o.place(ctx, f, full.Info)
	if err != nil {
		return nil, err
	}
	m, err := o.upload(ctx, f, full, place.Timeline)
	if err != nil {
		return nil, err
	}
	if err := o.noteImport(ctx, place, m.ID, f.Time); err != nil {
		return nil, err
	}
	return m, o.Repo.PutManifest(ctx, m)
}

// upload stores the data of a checked file, and returns the manifest that is still to be written.
func (o *ImportOptions) upload(ctx context.Context, f *foreign.File, full rebuild.Full, line object.Timeline,
) (_ *object.Manifest, err error) {
	raft := f.Raft
	s, err := rebuild.NewScratchDir(o.Scratch, full.Size)
	if err != nil {
		return nil, err
	}
	defer s.Remove(&err)
	sealed, err := sealFile(ctx, f.DB, s.File, full, o.Recipients, o.Progress)
	if err != nil {
		return nil, err
	}
	m := &object.Manifest{
		ID: object.NewSnapshotID(o.Now()), Cluster: o.Repo.Cluster(), Timeline: line,
		Database: verify.Database(full.Info, full.SHA256),
		Source: object.Source{
			EtcdVersion: cmp.Or(raft.StorageVersion, raft.ClusterVersion), RaftTerm: raft.Term,
			RaftIndex: raft.Index, Host: o.Host, Steward: version.Get().Version,
		},
	}
	for _, member := range raft.Members {
		m.Source.Members = append(m.Source.Members, object.ClusterMember{
			Name: member.Name, PeerURLs: member.PeerURLs, ClientURLs: member.ClientURLs,
		})
	}
	m.Object = sealed.Object(object.DataKey(line, m.Database.Revision, m.ID, len(sealed.Recipients) > 0))
	return m, uploadFile(ctx, o.Repo, m, s.File, o.Progress)
}

// checkImport reads and checks the whole file.
func checkImport(ctx context.Context, f *foreign.File) (full rebuild.Full, err error) {
	if err := f.Seal(ctx, foreign.AcceptHashed); err != nil {
		return full, err
	}
	return checkSealed(ctx, f)
}

func checkSealed(ctx context.Context, f *foreign.File) (full rebuild.Full, err error) {
	full.Info, err = f.Check(ctx)
	full.Size, full.SHA256 = f.Size+sha256.Size, f.SHA256
	return full, err
}
