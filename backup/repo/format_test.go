package repo_test

import (
	"bytes"
	"crypto/ed25519"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"filippo.io/age"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/envelope"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/manual"
)

// commands reads the shell commands of docs/restore/by-hand.md and docs/develop/security.md. "run=step" or
// "run=step,way" after ```sh names them.
func commands(t *testing.T) map[string]string {
	t.Helper()
	var page []byte
	for _, name := range []string{"docs/restore/by-hand.md", "docs/develop/security.md"} {
		text, err := os.ReadFile(lab.Path(name))
		if err != nil {
			t.Fatal(err)
		}
		page = append(page, text...)
	}
	out := map[string]string{}
	name := ""
	for line := range strings.Lines(string(page)) {
		switch fence, isFence := strings.CutPrefix(line, "```"); {
		case isFence && name == "":
			_, name, _ = strings.Cut(strings.TrimSpace(fence), "run=")
		case isFence:
			name = ""
		case name != "":
			out[name] += line
		}
	}
	return out
}

// TestRestoreByHand runs the commands of docs/restore/by-hand.md on a backup of a real etcd, from a directory
// and from S3.
func TestRestoreByHand(t *testing.T) {
	lab.System(t)
	for _, name := range []string{"bash", "jq", "zstd", "sha256sum", "curl"} {
		lab.NeedPrograms(t, name)
	}
	lab.Tool(t, "age")
	lab.Tool(t, "etcdutl")
	snap := realSnapshot(t)
	identity, err := age.GenerateX25519Identity()
	if err != nil {
		t.Fatal(err)
	}
	identityFile := filepath.Join(t.TempDir(), "identity")
	if err := os.WriteFile(identityFile, []byte("# a comment\n"+identity.String()+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	s3 := lab.StartS3(t, lab.S3Options{})
	dir := t.TempDir()
	s3Env := []string{
		"STORE=" + s3.URL() + "/main", "ENDPOINT=" + s3.Endpoint, "BUCKET=" + s3.Bucket, "PREFIX=lab/main",
		"AWS_ACCESS_KEY_ID=" + s3.Access,
		"AWS_SECRET_ACCESS_KEY=" + s3.Secret, "AWS_REGION=us-east-1", "AWS_ENDPOINT_URL=" + s3.Endpoint,
		"AWS_CA_BUNDLE=" + s3.CA.File, "CURL_CA_BUNDLE=" + s3.CA.File,
	}
	for _, c := range []struct {
		way string
		to  []age.Recipient
		cfg store.Config
		env []string
	}{
		{
			"directory", nil,
			store.Config{URL: "file://" + dir},
			[]string{"STORE=" + filepath.Join(dir, "main")},
		},
		{"curl", []age.Recipient{identity.Recipient()}, s3.StoreConfig(), s3Env},
		{"aws", nil, s3.StoreConfig(), s3Env}, // uses the objects of curl's case
	} {
		t.Run(c.way, func(t *testing.T) {
			if c.way == "aws" && exec.Command("aws", "--version").Run() != nil {
				t.Skip("the AWS command line is not installed; the commands with curl were run")
			}
			st, err := store.Open(t.Context(), c.cfg)
			if err != nil {
				t.Fatal(err)
			}
			if c.way != "aws" {
				putSnapshot(t, st, snap, c.to, 3*time.Hour)
				putSnapshot(t, st, snap, c.to, 0)
				putOthers(t, st)
			}
			work := t.TempDir()
			restored := followPage(t, c.way, work, append(c.env, "IDENTITY="+identityFile))
			if !bytes.Equal(restored, snap) {
				t.Fatal("the restored snapshot differs from that of etcd")
			}
			damagedPage(t, work)
		})
	}
}

// putOthers stores what looks like a newer manifest, and more segments than one page of a listing has.
func putOthers(t *testing.T, st store.Store) {
	t.Helper()
	id := strings.Repeat("7", 26)
	name := "/snapshots/2099-01/0000000000000002-" + id + ".json"
	archive := object.Timeline{Cluster: object.ArchiveClusterFor(2), Cut: 1}
	keys := []string{
		archive.String() + name,     // an imported directory
		"0000000000000def-1" + name, // an imported file
		"f04c000000000001-1" + name, // a fork
		"coordination/snapshots/" + id + "-keep.json",
	}
	for i := range 1000 {
		keys = append(keys, fmt.Sprint("0000000000000abc-1/changes/2027-01-01/", i))
	}
	for _, key := range keys {
		_, err := st.Put(t.Context(), "main/"+key, store.Source{Reader: strings.NewReader("{}"), Size: 2},
			store.PutOptions{})
		if err != nil {
			t.Fatal(err)
		}
	}
}

// followPage runs the page's steps in order, and returns the restored snapshot.
func followPage(t *testing.T, way, work string, env []string) []byte {
	t.Helper()
	var script strings.Builder
	page := commands(t)
	for _, step := range []string{
		"list,", "choose", "fetch,", "check", "open", "trailer", "restore",
		"prove",
	} {
		if strings.HasSuffix(step, ",") {
			step += way
		}
		if page[step] == "" {
			t.Fatalf("docs/restore/by-hand.md has no commands for %q: it has %v", step, slices.Sorted(mapKeys(page)))
		}
		fmt.Fprintf(&script, "echo '--- %s' >&2\n%s", step, page[step])
	}
	out := bash(t, work, script.String(), env, true)
	manual.Shows(t, "by-hand", out)
	lines := strings.Fields(out)
	if len(lines) < 2 || lines[len(lines)-1] != lines[len(lines)-2] {
		t.Fatalf("etcdutl's HashKV differs from the manifest's: %q", out)
	}
	if n := strings.Count(readFile(t, filepath.Join(work, "manifests.txt")), "\n"); n != 3 {
		t.Fatalf("%d manifests are listed, want 3", n)
	}
	if _, err := os.Stat(filepath.Join(work, "restored", "member", "snap", "db")); err != nil {
		t.Fatal(err)
	}
	return []byte(readFile(t, filepath.Join(work, "snapshot.db")))
}

// damagedPage checks that the page's commands detect a changed manifest and a changed object.
func damagedPage(t *testing.T, work string) {
	t.Helper()
	check := commands(t)["check"]
	for _, name := range []string{"manifest.json", "object"} {
		path := filepath.Join(work, name)
		good := readFile(t, path)
		bad := []byte(good)
		bad[len(bad)/2] ^= 1
		if err := os.WriteFile(path, bad, 0o600); err != nil {
			t.Fatal(err)
		}
		bash(t, work, check, nil, false)
		if err := os.WriteFile(path, []byte(good), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	bash(t, work, check, nil, true)
}

func bash(t *testing.T, dir, script string, env []string, succeeds bool) string {
	t.Helper()
	cmd := exec.Command("bash", "-euo", "pipefail", "-c", script)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), env...)
	cmd.Env = append(cmd.Env, "PATH="+lab.Path("bin/tools")+":"+os.Getenv("PATH"))
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if (err == nil) != succeeds {
		t.Fatalf("%v\n%s%s\nscript:\n%s", err, out, stderr.Bytes(), script)
	}
	return string(out)
}

func mapKeys(m map[string]string) func(func(string) bool) {
	return func(yield func(string) bool) {
		for k := range m {
			if !yield(k) {
				return
			}
		}
	}
}

func readFile(t *testing.T, path string) string {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// realSnapshot returns the snapshot stream of a real etcd, with its trailer.
func realSnapshot(t *testing.T) []byte {
	t.Helper()
	c := lab.StartEtcd(t, lab.EtcdOptions{UnsafeNoFsync: true})
	lab.Fill(t, c.Client(t), lab.FillOptions{Keys: 500})
	path := filepath.Join(t.TempDir(), "snapshot")
	cmd := exec.Command(lab.Tool(t, "etcdctl"), "--endpoints", c.Endpoint(0), "snapshot", "save", path)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("etcdctl snapshot save: %v\n%s", err, out)
	}
	return []byte(readFile(t, path))
}

// putSnapshot stores a backup, with facts from the stock etcdutl.
func putSnapshot(t *testing.T, st store.Store, snap []byte, to []age.Recipient, ago time.Duration) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "snapshot")
	if err := os.WriteFile(path, snap, 0o600); err != nil {
		t.Fatal(err)
	}
	var status struct {
		Revision int64 `json:"revision"`
		Hash     uint32
	}
	if err := json.Unmarshal([]byte(lab.Etcdutl(t, "snapshot", "status", path, "-w", "json")),
		&status); err != nil {
		t.Fatal(err)
	}
	var hash struct {
		Hash uint32 `json:"hash"`
	}
	if err := json.Unmarshal([]byte(lab.Etcdutl(t, "hashkv", path, "-w", "json")), &hash); err != nil {
		t.Fatal(err)
	}
	var obj bytes.Buffer
	w, err := envelope.NewWriter(&obj, envelope.Options{Recipients: to})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := w.Write(snap); err != nil {
		t.Fatal(err)
	}
	sealed, err := w.Close()
	if err != nil {
		t.Fatal(err)
	}
	db := len(snap) - 32
	tl, rev, id := object.Timeline{Cluster: 0xabc, Cut: 1}, object.Revision(status.Revision),
		object.NewSnapshotID(time.Now().Add(-ago))
	m := &object.Manifest{
		ID: id, Cluster: "main", Timeline: tl,
		Object: sealed.Object(object.DataKey(tl, rev, id, len(to) > 0)),
		Database: object.Database{
			Revision: rev, HashKV: hash.Hash, Size: int64(db),
			SHA256: object.SHA256(snap[db:]),
		},
		Source: object.Source{Host: strconv.Quote("h"), MemberID: "000000000000000a", Quorum: true},
	}
	r, err := repo.Open(t.Context(), st, "main")
	if err != nil {
		t.Fatal(err)
	}
	src := store.Source{Reader: bytes.NewReader(obj.Bytes()), Size: sealed.Size, SHA256: sealed.SHA256}
	if err := r.PutData(t.Context(), m, src); err != nil {
		t.Fatal(err)
	}
	if err := r.PutManifest(t.Context(), m); err != nil {
		t.Fatal(err)
	}
}

// TestVerificationByHand checks the signature of a verification with jq, openssl and the commands of
// docs/develop/security.md. It must be invalid with another outcome, cluster or key.
func TestVerificationByHand(t *testing.T) {
	lab.NeedPrograms(t, "openssl")
	public, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	st, err := store.Open(t.Context(), store.Config{URL: "file://" + dir})
	if err != nil {
		t.Fatal(err)
	}
	r, err := repo.Open(t.Context(), st, "main")
	if err != nil {
		t.Fatal(err)
	}
	r.Trusting(&trust.Policy{
		Ring:   &trust.Ring{},
		Signer: func() (*trust.Signer, error) { return trust.NewSigner(private), nil },
	})
	id := object.NewSnapshotID(time.Now())
	err = r.Marks().PutVerification(t.Context(), coord.Verification{
		ID: id, Level: coord.LevelBytes, Problem: "<é> & \"quotes\" of\ta key\n", At: time.Now(),
		Host: "check1", Seconds: 0.00125,
	})
	if err != nil {
		t.Fatal(err)
	}
	key := "coordination/verified/" + string(id) + ".json"
	good := readFile(t, filepath.Join(dir, "main", key))
	for _, c := range []struct {
		doc, cluster string
		pin          trust.Key
		ok           bool
	}{
		{good, "main", trust.Key(public), true},
		{strings.Replace(good, `"ok": false`, `"ok": true`, 1), "main", trust.Key(public), false},
		{good, "prod", trust.Key(public), false},
		{good, "main", trust.Key{9}, false},
	} {
		work := t.TempDir()
		if err := os.WriteFile(filepath.Join(work, "verified.json"), []byte(c.doc), 0o600); err != nil {
			t.Fatal(err)
		}
		bash(t, work, commands(t)["verification"], []string{
			"CLUSTER=" + c.cluster, "KEY=" + key,
			"PIN=" + c.pin.String(),
		}, c.ok)
	}
}

// TestSignatureByHand checks a manifest's signature with openssl and the commands of
// docs/develop/security.md. It must be invalid with another byte, name or key.
func TestSignatureByHand(t *testing.T) {
	lab.NeedPrograms(t, "openssl")
	public, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	st, err := store.Open(t.Context(), store.Config{URL: "file://" + dir})
	if err != nil {
		t.Fatal(err)
	}
	r, err := repo.Open(t.Context(), st, "main")
	if err != nil {
		t.Fatal(err)
	}
	r.Trusting(&trust.Policy{
		Ring:   &trust.Ring{},
		Signer: func() (*trust.Signer, error) { return trust.NewSigner(private), nil },
	})
	line, id := object.Timeline{Cluster: 0xabc, Cut: 1}, object.NewSnapshotID(time.Now())
	m := &object.Manifest{
		ID: id, Cluster: "main", Timeline: line, Database: object.Database{Revision: 5, Size: 512},
		RetainUntil: time.Now().UTC(),
		Object: object.DataObject{
			Key: object.DataKey(line, 5, id, false), Size: 10, BlockSize: 1 << 20,
			Blocks: []object.Block{{Size: 10}},
		},
	}
	if err := r.PutManifest(t.Context(), m); err != nil {
		t.Fatal(err)
	}
	key := object.ManifestKey(line, 5, id)
	good := readFile(t, filepath.Join(dir, "main", key))
	for _, c := range []struct {
		doc, cluster string
		pin          trust.Key
		ok           bool
	}{
		{good, "main", trust.Key(public), true},
		{strings.Replace(good, `"revision": 5`, `"revision": 6`, 1), "main", trust.Key(public), false},
		{good, "prod", trust.Key(public), false},
		{good, "main", trust.Key{9}, false},
	} {
		work := t.TempDir()
		if err := os.WriteFile(filepath.Join(work, "manifest.json"), []byte(c.doc), 0o600); err != nil {
			t.Fatal(err)
		}
		bash(t, work, commands(t)["signature"], []string{
			"CLUSTER=" + c.cluster, "KEY=" + key,
			"PIN=" + c.pin.String(),
		}, c.ok)
	}
}
