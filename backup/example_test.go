package backup_test

import (
	"context"
	"fmt"
	"log"
	"path/filepath"

	"etcd-steward/backup"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
)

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
