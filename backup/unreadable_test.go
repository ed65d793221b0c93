package backup

import (
	"errors"
	"strings"
	"testing"
	"time"

	"filippo.io/age"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/verify"
	"etcd-steward/integration/lab"
)

// TestUnreadableObjects checks objects that the server returns to no other user, such as those encrypted with
// another key. Any user with write access to the bucket can store them. Neither new ones of the highest
// revision, nor garbage, nor such copies of all documents except backups prevent others from restoring,
// listing, verifying, taking backups and recording.
func TestUnreadableObjects(t *testing.T) {
	lab.System(t)
	etcd := lab.StartEtcd(t, lab.EtcdOptions{UnsafeNoFsync: true})
	s3 := lab.StartS3(t, lab.S3Options{MinIO: true})
	st, err := store.Open(t.Context(), s3.StoreConfig())
	if err != nil {
		t.Fatal(err)
	}
	id, err := age.GenerateX25519Identity()
	if err != nil {
		t.Fatal(err)
	}
	o := createOptions(t, st, etcd)
	o.Spool.Recipients = []age.Recipient{id.Recipient()}
	_, m2 := signing(t, "m2")
	policy, _ := signing(t, "m1", m2)
	o.Repo.Trusting(policy)
	write := func(value string) {
		t.Helper()
		for range 10 {
			if _, err := etcd.Client(t).Put(t.Context(), "key", value); err != nil {
				t.Fatal(err)
			}
		}
	}
	verify := func(ok bool) {
		t.Helper()
		v, err := verify.Run(t.Context(), verify.Options{
			Repo: o.Repo, All: true, Identities: []age.Identity{id}, Scratch: t.TempDir(), Host: "m1",
		})
		if err != nil {
			t.Fatal(err)
		}
		if v.OK != ok {
			t.Errorf("verified: %+v, want OK %t", v, ok)
		}
	}

	write("before")
	first := create(t, o)
	recordUntil(t, o, func() { write("recorded") }, first.Database.Revision+10)
	verify(true)
	if err := o.Repo.Marks().PutDaemon(t.Context(), coord.Daemon{Host: "m1", At: time.Now()}); err != nil {
		t.Fatal(err)
	}
	prefix := strings.TrimPrefix(s3.URL(), "s3://"+s3.Bucket+"/") + "/"
	encrypt := func(key string) { s3.PutWithOwnKey(prefix+key, []byte("{}")) }
	var documents []string
	for info, err := range st.List(t.Context(), "main/", "") {
		if err != nil {
			t.Fatal(err)
		}
		if strings.Contains(info.Key, "coordination/") && !strings.Contains(info.Key, "/daemons/") {
			documents = append(documents, info.Key)
		}
	}
	if len(documents) < 3 {
		t.Fatalf("the damaged documents are %v", documents)
	}
	far := first.Database.Revision + 5000
	later := object.Timeline{Cluster: first.Timeline.Cluster, Cut: 3}
	for _, line := range []object.Timeline{first.Timeline, later} {
		id := object.NewSnapshotID(time.Now())
		documents = append(documents, "main/"+object.ManifestKey(line, far, id),
			"main/"+object.DataKey(line, far, id, true))
	}
	future, err := object.Seal("snapshot", 99, map[string]string{"of": "tomorrow"})
	if err != nil {
		t.Fatal(err)
	}
	for _, manifest := range [][]byte{[]byte("garbage"), future} {
		far++
		id := object.NewSnapshotID(time.Now())
		putObject(t, st, "main/"+object.DataKey(first.Timeline, far, id, true), []byte("garbage"))
		putObject(t, st, "main/"+object.ManifestKey(first.Timeline, far, id), manifest)
	}
	for _, key := range append(documents,
		"main/"+object.SegmentKey(first.Timeline, far, far+1, object.NewSnapshotID(time.Now()), true),
		"main/signers/00000007.json", "main/coordination/daemons/a.json",
	) {
		t.Logf("unreadable: %s", key)
		encrypt(key)
	}

	read := func(want string) {
		t.Helper()
		if got := valueAt(t, o.Repo, id, point.Point{}); got != want {
			t.Errorf("the newest value is %q, want %q", got, want)
		}
		l, err := List(t.Context(), ListOptions{Repo: o.Repo})
		if err != nil {
			t.Fatal(err)
		}
		problems := 0
		for _, row := range l.Backups {
			if strings.Contains(row.Problem, "cannot be read") {
				problems++
			}
		}
		if problems != 2 {
			t.Errorf("the list shows %d unreadable backups, want 2: %+v", problems, l.Backups)
		}
	}
	read("recorded")
	if all, err := o.Repo.Marks().Daemons(t.Context()); err != nil || len(all) != 1 {
		t.Errorf("the daemons' reports are %+v, %v, want m1's", all, err)
	}
	write("after")
	if m := create(t, o); m.Timeline != first.Timeline {
		t.Errorf("the next backup begins timeline %s", m.Timeline)
	}
	recordUntil(t, o, func() { write("recorded again") }, first.Database.Revision+30)
	verify(false) // it names them

	// Opened like this by commands that only read.
	encrypt("main/repository.json")
	var bad *repo.IdentityError
	if _, err := repo.Open(t.Context(), st, "main"); !errors.As(err, &bad) {
		t.Fatalf("opened with an unreadable identity: %v", err)
	}
	if o.Repo, err = repo.OpenLater(st, "main"); err != nil {
		t.Fatal(err)
	}
	o.Repo.Trusting(policy)
	read("recorded again")
}
