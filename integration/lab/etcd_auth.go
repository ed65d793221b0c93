package lab

import (
	"errors"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// RootPassword is the password that EnableAuth gives the user root.
const RootPassword = "secret-of-root"

// EnableAuth adds the user root, and turns etcd's authentication on.
func EnableAuth(t T, cli *clientv3.Client) {
	t.Helper()
	_, added := cli.UserAdd(t.Context(), "root", RootPassword)
	_, granted := cli.UserGrantRole(t.Context(), "root", "root")
	_, enabled := cli.AuthEnable(t.Context())
	if err := errors.Join(added, granted, enabled); err != nil {
		t.Fatalf("enable authentication: %v", err)
	}
}
