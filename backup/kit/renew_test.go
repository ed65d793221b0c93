package kit_test

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/txtar"

	"etcd-steward/backup/kit"
	"etcd-steward/integration/fixture"
)

// expiredMaster returns a machine with an expired certificate in a file, and one in a kubeconfig.
func expiredMaster(t *testing.T) string {
	t.Helper()
	text := strings.NewReplacer("cert server", "expired server", "cert kubelet", "expired kubelet").
		Replace(master)
	return fixture.Certified(t, txtar.Parse([]byte(text+"-- etc/etcd/ca.key --\nkey ca\n")))
}

// TestRenew: expired certificates are issued again with the key of their authority, and requested without it.
func TestRenew(t *testing.T) {
	root := expiredMaster(t)
	key, err := os.ReadFile(filepath.Join(root, "etc/etcd/ca.key"))
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		inKit, issued bool
		passed        []byte
	}{"key in the kit": {true, true, nil}, "key passed": {false, true, key}, "no key": {}} {
		t.Run(name, func(t *testing.T) {
			k := collect(t, root, kit.Options{CAKeys: c.inKit})
			valid := k.Find("/etc/etcd/peer.crt").Data
			renewals, problems, err := k.RenewAndCheck(kit.RenewOptions{Now: time.Now(), PEM: c.passed})
			if err != nil || len(renewals) != 2 || (len(problems) == 0) != c.issued {
				t.Fatalf("renewals %v, problems %v: %v", renewals, problems, err)
			}
			for _, r := range renewals {
				if r.Authority != "/etc/etcd/ca.crt" || (k.Find(r.Request) == nil) != c.issued {
					t.Errorf("renewal %+v", r)
				}
			}
			server := kit.Certificates(k.Find("/etc/etcd/server.crt").Data)[0]
			ca := kit.Certificates(k.Find("/etc/etcd/ca.crt").Data)[0]
			if server.VerifyHostname("10.0.0.11") != nil || server.NotAfter.After(ca.NotAfter) {
				t.Errorf("the certificate is valid for %v until %v", server.IPAddresses, server.NotAfter)
			}
			if !bytes.Equal(valid, k.Find("/etc/etcd/peer.crt").Data) {
				t.Error("a valid certificate was replaced")
			}
			if archive, err := k.Archive(); err != nil || bytes.Contains(archive, key) != c.inKit {
				t.Errorf("the authority's key entered or left the kit: %v", err)
			}
		})
	}
}

// TestRenewForged: a certificate that only names the authority is not signed with its key.
func TestRenewForged(t *testing.T) {
	k := collect(t, expiredMaster(t), kit.Options{CAKeys: true})
	other := collect(t, expiredMaster(t), kit.Options{})
	for _, file := range []string{"/etc/etcd/server.crt", "/etc/etcd/server.key"} {
		k.Find(file).Data = other.Find(file).Data
	}
	renewals, err := k.Renew(kit.RenewOptions{Now: time.Now()})
	if err != nil || renewals[0].Request == "" || renewals[0].Authority != "" {
		t.Errorf("renewals %+v: %v", renewals, err)
	}
}

// TestRenewCombined: a file with a certificate, its chain and its key, like the kubelet's, keeps the rest.
func TestRenewCombined(t *testing.T) {
	k := collect(t, expiredMaster(t), kit.Options{CAKeys: true})
	rest := slices.Concat(k.Find("/etc/etcd/ca.crt").Data, k.Find("/etc/etcd/server.key").Data)
	k.Find("/etc/etcd/server.crt").Data = slices.Concat(k.Find("/etc/etcd/server.crt").Data, rest)
	_, problems, err := k.RenewAndCheck(kit.RenewOptions{Now: time.Now()})
	got := k.Find("/etc/etcd/server.crt").Data
	if err != nil || len(problems) > 0 || !bytes.HasSuffix(got, rest) {
		t.Errorf("problems %v: %v\n%s", problems, err, got)
	}
}
