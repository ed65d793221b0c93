package restore_test

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"strings"

	"filippo.io/age"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
	"etcd-steward/restore"
)

// host names this machine in what it stores.
const host = "admin1"

// This example builds the data directory of a new cluster with one member, at the newest restore point. Stop
// all old members first.
func ExamplePrepare() {
	dir, identities := sample()
	defer os.RemoveAll(dir)
	ctx := context.Background()

	// Prepare changes nothing, and refuses what is unsafe, such as a directory that has data.
	plan := orExit(restore.Prepare(ctx, restore.Options{
		Repo:                     open(ctx, filepath.Join(dir, "store"), dir),
		Identities:               identities,
		DataDir:                  filepath.Join(dir, "etcd"),
		Single:                   true,
		Name:                     "m1",
		InitialAdvertisePeerURLs: []string{"https://10.0.0.1:2380"},
	}))
	result := orExit(plan.Execute(ctx))
	for _, warning := range result.Warnings {
		log.Print(warning)
	}

	// Start etcd with result.EtcdFlags and its own settings for TLS. If result.Accept is set, run that
	// command on a trusted master afterwards, so that the repository accepts the new cluster's backups.
	fmt.Printf("restored revision %d; etcd continues at %d\n", result.Revision, result.NewRevision)
	// Output: restored revision 8; etcd continues at 1000000008
}

// open opens the repository of the cluster "main" in a store: a directory, or s3://bucket/prefix. It accepts
// only what the pinned master and this program have signed. The directory state keeps this program's key.
func open(ctx context.Context, url, state string) *repo.Repo {
	signer := orExit(trust.LoadOrCreateSigner(filepath.Join(state, "signing.key")))
	var ring trust.Ring
	ring.AddOwn(trust.Pin{Host: host, Key: signer.Key()})
	// Use the pins of your own masters, which `steward config show` prints.
	ring.Add(orExit(trust.ParsePin("m1 ed25519:sYErRNH3uR1iHl+BPzaicWkHr+QYhuOGWOaHaBcLioU=")), trust.Host)

	st := orExit(store.Open(ctx, store.Config{URL: url}))
	return orExit(repo.Open(ctx, st, "main")).Trusting(&trust.Policy{
		Ring: &ring, Signer: func() (*trust.Signer, error) { return signer, nil }, StateDir: state,
	})
}

// sample stands in for your store and your identity file, which age.ParseIdentities reads. It returns a
// temporary directory, whose subdirectory "store" has a repository that stewardd wrote.
func sample() (dir string, identities []age.Identity) {
	dir = orExit(os.MkdirTemp("", "example"))
	if err := os.CopyFS(dir, os.DirFS("../integration/compat/testdata/repositories/ba2c52c9")); err != nil {
		log.Fatal(err)
	}
	var want struct{ Identity string }
	if err := json.Unmarshal(orExit(os.ReadFile(filepath.Join(dir, "want.json"))), &want); err != nil {
		log.Fatal(err)
	}
	return dir, orExit(age.ParseIdentities(strings.NewReader(want.Identity)))
}

// orExit keeps the examples short. A program of yours would return the error.
func orExit[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
