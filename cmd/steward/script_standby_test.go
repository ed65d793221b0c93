package main

import (
	"context"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"etcd-steward/backup/envelope"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/standby"
	"etcd-steward/backup/store"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/repotest"
)

// standby DIR: updates a standby from the script's store, with id.txt, as stewardd does.
func cmdStandby(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 1 {
		ts.Fatalf("usage: standby DIR")
	}
	ctx := context.Background()
	st, err := store.Open(ctx, store.Config{URL: ts.Getenv("STEWARD_STORE")})
	ts.Check(err)
	o := standby.Options{Dir: ts.MkAbs(args[0])}
	o.Repo, err = repotest.TrustingAnybody(repo.Open(ctx, st, "main"))
	ts.Check(err)
	o.Identities, err = envelope.LoadIdentities(ts.MkAbs("id.txt"))
	ts.Check(err)
	_, err = standby.Update(ctx, o)
	ts.Check(err)
}

// restored DIR: starts the member "default" on a restored data directory. It sets ETCDCTL_ENDPOINTS.
func restoredFor(t *testing.T) func(ts *testscript.TestScript, neg bool, args []string) {
	return func(ts *testscript.TestScript, neg bool, args []string) {
		if neg || len(args) != 1 {
			ts.Fatalf("usage: restored DIR")
		}
		ts.Setenv("ETCDCTL_ENDPOINTS", lab.StartEtcdOn(t, "", ts.MkAbs(args[0])).Endpoint(0))
	}
}
