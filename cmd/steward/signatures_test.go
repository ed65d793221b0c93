package main

import (
	"bytes"
	"crypto/sha256"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/internal/fail"
)

// TestOverwrittenIdentity checks that overwriting repository.json does not disable the check of signatures.
func TestOverwrittenIdentity(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("STATE_DIRECTORY", t.TempDir())
	st, err := store.Open(t.Context(), store.Config{URL: dir})
	if err != nil {
		t.Fatal(err)
	}
	r, err := repo.Open(t.Context(), st, "main")
	if err != nil {
		t.Fatal(err)
	}
	line, data := object.Timeline{Cluster: 0xa, Cut: 1}, make([]byte, 400)
	if err := r.Admit(t.Context(), line.Cluster, time.Now()); err != nil {
		t.Fatal(err)
	}
	id, sum := object.NewSnapshotID(time.Now()), object.SHA256(sha256.Sum256(data))
	m := &object.Manifest{
		ID: id, Cluster: "main", Timeline: line, Database: object.Database{
			Revision: 5, Size: 512,
			SHA256: sum,
		},
		Object: object.DataObject{
			Key: object.DataKey(line, 5, id, true), Size: 400, SHA256: sum,
			Recipients: []string{"age1forged"},
			BlockSize:  1 << 20, Blocks: []object.Block{{Size: 200, SHA256: sum}},
		},
	}
	source := store.Source{Reader: bytes.NewReader(data), Size: int64(len(data)), SHA256: sum}
	if err := r.PutData(t.Context(), m, source); err != nil {
		t.Fatal(err)
	}
	if err := r.PutManifest(t.Context(), m); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "main/repository.json"), []byte("{}"), 0o600); err != nil {
		t.Fatal(err)
	}
	var stdout, stderr bytes.Buffer
	args := strings.Fields("steward --config /dev/null backup export newest --store " + dir)
	args = append(args, "--to", filepath.Join(t.TempDir(), "db"))
	code := run(args, strings.NewReader(""), &stdout, &stderr)
	said := stderr.String()
	refused := code == fail.Unsafe && strings.Contains(said, "is not signed")
	if !refused || !strings.Contains(said, "repository.json") {
		t.Errorf("exit code %d, %s; want a refusal of the unsigned backup, and a warning", code, said)
	}
}
