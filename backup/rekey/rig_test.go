package rekey

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"filippo.io/age"

	"etcd-steward/backup/envelope"
	"etcd-steward/backup/kit"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/integration/repotest"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

var line = object.Timeline{Cluster: repotest.ClusterA, Cut: 1}

// rig is a repository that m1 has written for the old identity, and that admin rekeys for the new one.
type rig struct {
	t         *testing.T
	st        store.Store
	m1, admin repotest.Host
	old       *age.X25519Identity
	fresh     age.Identity
	to        []age.Recipient
	backup    *object.Manifest
}

func newRig(t *testing.T) *rig {
	fresh := must(age.GenerateX25519Identity())
	r := &rig{
		t: t, st: repotest.StoreOf(t), m1: repotest.NewHost(t, "m1"), admin: repotest.NewHost(t, "admin"),
		old: must(age.GenerateX25519Identity()), fresh: fresh,
		to: []age.Recipient{must(age.GenerateX25519Identity()).Recipient(), fresh.Recipient()},
	}
	from := r.open(r.st, r.m1)
	if err := from.Admit(t.Context(), line.Cluster, repotest.Day); err != nil {
		t.Fatal(err)
	}
	r.backup = r.addBackup(from, 10)
	r.addSegment(from, 11, 20)
	_, _, err := kit.StoreOf(from.Documents()).Put(t.Context(), "m1", []byte("kit"),
		[]age.Recipient{r.old.Recipient()}, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// open opens a repository as a host that has pinned m1 and admin.
func (r *rig) open(st store.Store, as repotest.Host) *repo.Repo {
	return must(repo.Open(r.t.Context(), st, "main")).Trusting(as.Policy(r.m1, r.admin))
}

func (r *rig) encrypt(content []byte) []byte {
	return must(io.ReadAll(must(age.EncryptReader(bytes.NewReader(content), r.old.Recipient()))))
}

func (r *rig) addBackup(in *repo.Repo, rev object.Revision) *object.Manifest {
	m, content := repotest.NewManifest(line, rev, time.Now())
	data := r.encrypt(content)
	m.Object.Size, m.Object.SHA256 = int64(len(data)), sha256.Sum256(data)
	ctx := r.t.Context()
	if err := errors.Join(in.PutData(ctx, m, repotest.Source(data)), in.PutManifest(ctx, m)); err != nil {
		r.t.Fatal(err)
	}
	return m
}

func (r *rig) addSegment(in *repo.Repo, first, last object.Revision) {
	s := object.Segment{Key: object.SegmentKey(line, first, last, object.NewSnapshotID(time.Now()), true)}
	if err := in.PutSegment(r.t.Context(), s, repotest.Source(r.encrypt(make([]byte, 300<<10)))); err != nil {
		r.t.Fatal(err)
	}
}

func (r *rig) options(to store.Store) Options {
	return Options{
		From: r.open(r.st, r.admin), To: r.open(to, r.admin), Identities: []age.Identity{r.old},
		Recipients: r.to, Scratch: r.t.TempDir(),
	}
}

// payloads returns the payloads of the encrypted objects by their names without a proof. The identity must
// decrypt each, and the other one none.
func (r *rig) payloads(st store.Store, opens, fails age.Identity) map[string]string {
	r.t.Helper()
	all := map[string]string{}
	for _, key := range repotest.KeysOf(r.t, st) {
		if !strings.HasSuffix(key, ".age") {
			continue
		}
		data := repotest.GetRaw(r.t, st, key)
		must(io.ReadAll(must(age.Decrypt(bytes.NewReader(data), opens))))
		if _, err := age.Decrypt(bytes.NewReader(data), fails); err == nil {
			r.t.Errorf("%s can be decrypted with the wrong identity", key)
		}
		plain, _ := object.SplitProof(key)
		if all[plain] != "" {
			r.t.Errorf("%s exists twice", plain)
		}
		all[plain] = string(data[len(must(age.ExtractHeader(bytes.NewReader(data)))):])
	}
	return all
}

// checkReadable reads every object as a master does: with its signature and its hash.
func (r *rig) checkReadable(st store.Store) {
	r.t.Helper()
	ctx, to := r.t.Context(), r.open(st, r.m1)
	c := must(to.Catalog(ctx))
	m := must(to.Manifest(ctx, c.Backups()[0]))
	data := repotest.GetRaw(r.t, to.Store(), m.Object.Key)
	if sha256.Sum256(data) != m.Object.SHA256 || m.Database.SHA256 != r.backup.Database.SHA256 ||
		len(m.Object.Recipients) != len(r.to) {
		r.t.Errorf("manifest %+v", m)
	}
	body := must(to.SegmentData(ctx, c.Segments[0]))
	defer body.Close()
	must(io.ReadAll(body))
	if v := to.JudgeSegment(c.Segments[0]); v.String() != "admin" {
		r.t.Errorf("the segment is signed by %s", v)
	}
	all := kit.StoreOf(to.Documents())
	k := must(all.Find(ctx, "m1", ""))
	if got := must(all.Open(ctx, k, []age.Identity{r.fresh})); string(got) != "kit" ||
		k.Signed.String() != "m1" {
		r.t.Errorf("kit %q, signed by %s", got, k.Signed)
	}
	if _, err := all.Open(ctx, k, []age.Identity{r.old}); !errors.Is(err, envelope.ErrNoIdentity) {
		r.t.Errorf("the old identity and the kit: %v", err)
	}
}
