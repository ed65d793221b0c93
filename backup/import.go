package backup

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"filippo.io/age"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/point"
	"etcd-steward/backup/rebuild"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/manifest"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/scratch"
	"etcd-steward/backup/verify"
	"etcd-steward/internal/address"
	"etcd-steward/internal/backup/anyfile"
	"etcd-steward/internal/backup/lineage"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/version"
)

// ImportOptions choose the snapshot file, the repository, and the encryption.
type ImportOptions struct {
	Repo *repo.Repo
	// File is a snapshot as `etcdctl snapshot save` writes it. It may be compressed or archived.
	File string
	// Unencrypted must be set if there are no recipients, and only then.
	Recipients  []age.Recipient
	Unencrypted bool
	// Scratch is the working directory.
	Scratch string
	// Host names the machine in the manifest.
	Host string
	// Adopt accepts a file that has no member of the cluster that was backed up last.
	Adopt bool
	// Survivor says that the file is what is left of that cluster, which has stopped. It then keeps its ID.
	Survivor bool
	Progress point.Progress
	// Now is time.Now, except in tests.
	Now func() time.Time
}

// Import stores a snapshot file as a backup, on a timeline of its own: how it relates to the recorded history
// is unknown. Beside that history it is never the default restore point. All of it is checked first.
func Import(ctx context.Context, o ImportOptions) (_ *manifest.Manifest, err error) {
	if o.Now == nil {
		o.Now = time.Now
	}
	if err := requireDecision(o.Recipients, o.Unencrypted); err != nil {
		return nil, err
	}
	f, err := anyfile.Open(ctx, o.File, anyfile.Options{Scratch: o.Scratch, Progress: o.Progress})
	if err != nil {
		return nil, anyfile.Wanting(err)
	}
	defer f.Close()
	full, err := checkImport(ctx, f)
	if err != nil {
		return nil, anyfile.Wanting(err)
	}
	raft := f.Raft
	line, err := o.timeline(ctx, raft)
	if err != nil {
		return nil, err
	}
	s, err := scratch.New(o.Scratch, full.Size)
	if err != nil {
		return nil, err
	}
	defer s.Remove(&err)
	sealed, err := sealFile(ctx, f.DB, s.File, full, o.Recipients, o.Progress)
	if err != nil {
		return nil, err
	}
	m := &manifest.Manifest{
		ID: object.NewSnapshotID(o.Now()), Cluster: o.Repo.Cluster(), Timeline: line,
		Database: verify.Database(full.Info, full.SHA256),
		Source: manifest.Source{
			EtcdVersion: cmp.Or(raft.StorageVersion, raft.ClusterVersion), RaftTerm: raft.Term,
			RaftIndex: raft.Index, Host: o.Host, Steward: version.Get().Version,
		},
	}
	for _, member := range raft.Members {
		m.Source.Members = append(m.Source.Members, manifest.ClusterMember{
			Name: member.Name, PeerURLs: member.PeerURLs, ClientURLs: member.ClientURLs,
		})
	}
	m.Object = sealed.Object(object.DataKey(line, m.Database.Revision, m.ID, len(sealed.Recipients) > 0))
	if err := uploadFile(ctx, o.Repo, m, s.File, o.Progress); err != nil {
		return nil, err
	}
	if !f.Time.IsZero() {
		_ = lineage.NoteImport(ctx, o.Repo, line, f.Time) // without it, the age is shown as unknown
	}
	return m, o.Repo.PutManifest(ctx, m)
}

// checkImport reads and checks the whole file.
func checkImport(ctx context.Context, f *anyfile.File) (full rebuild.Full, err error) {
	if err = f.Seal(ctx, anyfile.AcceptHashed); err == nil {
		full.Info, err = f.Check(ctx)
	}
	full.Size, full.SHA256 = f.Size+sha256.Size, f.SHA256
	return full, err
}

// timeline returns an unused timeline. It is not one of the live cluster, whose recorder would move there.
func (o *ImportOptions) timeline(ctx context.Context, raft dbfile.Raft) (object.Timeline, error) {
	t := object.Timeline{Cluster: importedID(raft), Cut: 1}
	c, err := repo.BackupCatalog(ctx, o.Repo)
	if err != nil {
		return t, err
	}
	h, err := lineage.Read(ctx, o.Repo, c)
	if err != nil {
		return t, err
	}
	established := point.WithoutEntries(c, func(e repo.Entry) bool { return h.Aside(e.Timeline) })
	if newest, ok := established.Newest(); ok {
		if err := o.refuseForeign(ctx, newest, raft); err != nil {
			return t, err
		}
		if o.Survivor {
			t.Cluster = newest.Timeline.Cluster
		}
	}
	last, _ := c.NewestOf(t.Cluster)
	if t.Cut += max(last.Timeline.Cut, c.CutOf(t.Cluster)); t.Cut > repo.CutMax {
		return t, fmt.Errorf("cluster %s has reached the maximum of %d timelines", t.Cluster, repo.CutMax)
	}
	owner, _ := o.Repo.Identity()
	return t, o.Repo.Admit(ctx, cmp.Or(owner.ClusterID, t.Cluster), o.Now())
}

// refuseForeign refuses a file without any member of the newest backup: file or store is probably mistaken.
func (o *ImportOptions) refuseForeign(ctx context.Context, newest repo.Entry, raft dbfile.Raft) error {
	if o.Adopt {
		return nil
	}
	m, err := repo.ReadManifest(ctx, o.Repo, newest)
	if err != nil {
		return fail.Hint(fmt.Errorf("compare the members with those of the newest backup: %w", err),
			"if the file is of the same cluster, add --adopt")
	}
	if isForeign(m.Source, raft) {
		err := fmt.Errorf("the file seems to be of another cluster: it has no member of backup %s", m.ID)
		return fail.Refused(err, "check the file and the store; if they belong together, add --adopt")
	}
	return nil
}

// isForeign reports whether both sides name their members, and have none in common.
func isForeign(s manifest.Source, raft dbfile.Raft) bool {
	var known []string
	for _, m := range s.Members {
		known = append(known, m.PeerURLs...)
	}
	return len(known) > 0 && len(raft.Members) > 0 &&
		!slices.ContainsFunc(raft.Members, func(m dbfile.Member) bool {
			return fmt.Sprintf("%016x", m.ID) == s.MemberID ||
				slices.ContainsFunc(m.PeerURLs, func(u string) bool { return address.In(known, u) })
		})
}

// importedID stands for the ID of the cluster, which a snapshot does not tell.
func importedID(raft dbfile.Raft) object.ClusterID {
	ids := slices.Clone(raft.Removed)
	for _, m := range raft.Members {
		ids = append(ids, m.ID)
	}
	slices.Sort(ids)
	h := sha256.New()
	_ = binary.Write(h, binary.BigEndian, ids) // a hash's Write does not fail
	return object.ClusterID(max(1, binary.BigEndian.Uint64(h.Sum(nil))))
}
