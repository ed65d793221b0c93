package backup_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"strings"
	"time"

	"filippo.io/age"
	"go.etcd.io/etcd/client/pkg/v3/transport"

	"etcd-steward/backup"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/retention"
	"etcd-steward/backup/snapshot"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
	"etcd-steward/backup/verify"
)

// host names this machine in what it stores.
const host = "admin1"

// This example lists what can be restored from a repository that stewardd wrote. It needs no identity.
func ExampleList() {
	ctx := context.Background()
	dir, err := filepath.Abs("../integration/compat/testdata/repositories/ba2c52c9/store")
	if err != nil {
		log.Fatal(err)
	}
	st, err := store.Open(ctx, store.Config{URL: dir}) // or s3://bucket/prefix
	if err != nil {
		log.Fatal(err)
	}
	r, err := repo.Open(ctx, st, "main")
	if err != nil {
		log.Fatal(err)
	}

	// Only a repository with a policy hands out data. `steward config show` prints a master's pin.
	pin, err := trust.ParsePin("m1 ed25519:sYErRNH3uR1iHl+BPzaicWkHr+QYhuOGWOaHaBcLioU=")
	if err != nil {
		log.Fatal(err)
	}
	var ring trust.Ring
	ring.Add(pin, trust.Host)

	listing, err := backup.List(ctx, backup.ListOptions{Repo: r.Trusting(&trust.Policy{Ring: &ring})})
	if err != nil {
		log.Fatal(err)
	}
	for _, b := range listing.Backups {
		fmt.Printf("snapshot of revision %d: %d keys, %s\n", b.Revision, b.Keys, b.Signed.State)
	}
	for _, w := range listing.AnyMoment.Windows {
		fmt.Printf("any revision from %d to %d\n", w.From, w.To)
	}
	// Output:
	// snapshot of revision 3: 4 keys, trusted
	// any revision from 1 to 8
}

// This example stores an encrypted, signed snapshot of a cluster that needs TLS and a password.
func ExampleCreate() {
	const state = "/var/lib/my-backup"
	ctx := context.Background()
	r := open(ctx, "/mnt/backups", state)
	files := transport.TLSInfo{
		TrustedCAFile: "/etc/my-backup/ca.crt",
		CertFile:      "/etc/my-backup/client.crt",
		KeyFile:       "/etc/my-backup/client.key",
	}
	password := orExit(os.ReadFile("/etc/my-backup/password"))
	// These are public keys. Keep their identities away from this machine.
	recipients := orExit(os.ReadFile("/etc/my-backup/recipients.txt"))

	m := orExit(backup.Create(ctx, backup.CreateOptions{
		Repo: r,
		Host: host,
		Cluster: snapshot.Cluster{Access: snapshot.Access{
			Endpoints: []string{"https://127.0.0.1:2379"},
			TLS:       orExit(files.ClientConfig()),
			Username:  "root",
			Password:  strings.TrimRight(string(password), "\r\n"),
		}},
		Spool: snapshot.SpoolOptions{
			Dir:        filepath.Join(state, "spool"),
			Recipients: orExit(age.ParseRecipients(bytes.NewReader(recipients))),
		},
		Differs:    func(warning string) { log.Print(warning) },
		Uncompared: func(warning string) { log.Print(warning) },
	}))
	fmt.Println("stored", m.ID)

	// Other machines accept the backup once they have this pin in trust.hosts.
	fmt.Println(trust.Pin{Host: host, Key: orExit(r.Trust().Signer()).Key()})
}

// This example removes the backups and changes that a policy does not keep. Only a verified backup replaces
// older ones, so it verifies those that would.
func ExamplePrune() {
	dir, identities := sample()
	defer os.RemoveAll(dir)
	ctx := context.Background()
	r := open(ctx, filepath.Join(dir, "store"), dir)

	pruned := orExit(backup.Prune(ctx, backup.PruneOptions{
		Repo:        r,
		Host:        host,
		Policy:      retention.Policy{Last: 3, Daily: 7, Weekly: 4, AnyMoment: 48 * time.Hour},
		VerifyFirst: &verify.Options{Repo: r, Host: host, Identities: identities, Scratch: dir},
	}))
	fmt.Printf("kept %d, removed %d\n", len(pruned.Keep), pruned.Removed)
	// Output: kept 1, removed 0
}

// This example writes a restore point to a file for etcdutl. The file is not encrypted.
func ExampleExport() {
	dir, identities := sample()
	defer os.RemoveAll(dir)
	ctx := context.Background()

	exported := orExit(backup.Export(ctx, backup.ExportOptions{
		Repo:       open(ctx, filepath.Join(dir, "store"), dir),
		Point:      point.Point{Revision: 6}, // or a Time, or the ID of a snapshot
		Identities: identities,
		To:         filepath.Join(dir, "snapshot.db"),
	}))
	fmt.Printf("%s has revision %d\n", filepath.Base(exported.File), exported.Revision)
	// Output: snapshot.db has revision 6
}

// This example copies a repository to a second store. It needs no identity, and can be repeated.
func ExampleCopy() {
	dir, _ := sample()
	defer os.RemoveAll(dir)
	ctx := context.Background()
	second := orExit(os.MkdirTemp(dir, "second"))

	copied := orExit(backup.Copy(ctx, backup.CopyOptions{
		From: open(ctx, filepath.Join(dir, "store"), dir),
		To:   open(ctx, second, dir),
	}))
	// Check OK: a damaged object does not stop the copy.
	fmt.Printf("copied %d, failed %d, complete: %t\n", copied.Copied, copied.Failed, copied.OK)
	// Output: copied 1, failed 0, complete: true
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
