package snapshot

import (
	"context"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"etcd-steward/integration/lab"
	"etcd-steward/internal/probe"
)

// failing asks for a member where there is none, and checks that the answer comes soon.
func failing(t *testing.T, c Cluster) error {
	t.Helper()
	begun := time.Now()
	err := refused(t, c)
	if took := time.Since(begun); took > lab.Busy(3*c.Credentials().Bound()+2*time.Second) {
		t.Errorf("it took %v", took)
	}
	return err
}

// TestWrongEndpoints covers faults of the whole list; internal/probe tests those of single endpoints.
func TestWrongEndpoints(t *testing.T) {
	other := func() string { return "https://" + lab.FreeAddr(t) }
	for name, tc := range map[string]struct {
		words, hint string
		endpoints   []string
	}{
		"none":    {"no etcd endpoint", "--endpoints", nil},
		"no URL":  {"is not a client URL", "https://host:2379", []string{"https://host/path"}},
		"one":     {"connection refused", "why etcd does not answer", []string{other()}},
		"several": {"no member answers", "why etcd does not answer", []string{other(), other()}},
	} {
		t.Run(name, func(t *testing.T) {
			wantError(t, failing(t, Cluster{Access: probe.Access{Endpoints: tc.endpoints}}), tc.words,
				tc.hint)
		})
	}
}

// TestAuth: if authentication is enabled, only root gets snapshots, by password or by the name in a
// certificate.
func TestAuth(t *testing.T) {
	slow(t)
	for _, version := range lab.Versions() {
		t.Run(version, func(t *testing.T) {
			t.Parallel()
			c := lab.StartEtcd(t, lab.EtcdOptions{
				Version: version, Members: 1, TLS: true,
				UnsafeNoFsync: true,
			})
			enableAuth(t, c.Client(t))
			as := func(cert, user, password string) Cluster {
				pair := c.CA.Issue(t, cert, time.Now().Add(time.Hour))
				return Cluster{Access: probe.Access{
					Endpoints: c.Endpoints(), TLS: lab.ClientTLS(t, c.CA, pair), Username: user,
					Password: password, Timeout: 20 * time.Second,
				}}
			}
			take := func(c Cluster) error {
				v, err := c.Look(t.Context())
				if err != nil {
					return err
				}
				m, err := Choose(v, c.Local)
				if err != nil {
					return err
				}
				dir := t.TempDir()
				s, err := Stream(t.Context(), c, m, SpoolOptions{Dir: dir})
				if err != nil {
					noFiles(t, dir)
					return err
				}
				info, err := s.Prove(t.Context())
				if err != nil || !info.AuthEnabled || info.AuthRevision == 0 {
					t.Errorf("the snapshot has %+v, want authentication in it (%v)", info, err)
				}
				return s.Close()
			}
			if err := take(as("nobody", "root", "secret-of-root")); err != nil {
				t.Errorf("root with a password: %v", err)
			}
			if err := take(as("root", "", "")); err != nil {
				t.Errorf("root by certificate: %v", err)
			}
			wantError(t, take(as("nobody", "root", "wrong-password")), "wrong password for user root",
				"password")
			wantError(t, take(as("nobody", "reader", "secret-of-reader")), "permission denied", "role root")
			wantError(t, take(as("reader", "", "")), "permission denied", "role root")
			wantError(t, take(as("nobody", "", "")), "is not a user", "role root")
		})
	}
}

// enableAuth creates root and a user with read permission, and enables authentication.
func enableAuth(t *testing.T, cli *clientv3.Client) {
	t.Helper()
	ctx := context.Background()
	for _, step := range []func() error{
		func() error { _, err := cli.UserAdd(ctx, "root", "secret-of-root"); return err },
		func() error { _, err := cli.UserGrantRole(ctx, "root", "root"); return err },
		func() error { _, err := cli.UserAdd(ctx, "reader", "secret-of-reader"); return err },
		func() error { _, err := cli.RoleAdd(ctx, "reads"); return err },
		func() error {
			_, err := cli.RoleGrantPermission(ctx, "reads", "\x00", "\x00",
				clientv3.PermissionType(clientv3.PermRead))
			return err
		},
		func() error { _, err := cli.UserGrantRole(ctx, "reader", "reads"); return err },
		func() error { _, err := cli.AuthEnable(ctx); return err },
	} {
		if err := step(); err != nil {
			t.Fatal(err)
		}
	}
}
