package main

import (
	"testing"

	"etcd-steward/integration/cli"
	"etcd-steward/integration/lab"
)

// startRoles starts an S3 server with Object Lock, and four accounts with exactly the permissions in
// docs/reference/security.md. An account's secret is its name, twice.
func startRoles(t *testing.T) *lab.S3 {
	t.Helper()
	s3 := lab.StartS3(t, lab.S3Options{Accounts: true, ObjectLock: true})
	cli.GiveRoles(t, s3, "roles")
	return s3
}
