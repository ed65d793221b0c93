package tlscmd

import (
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"

	"etcd-steward/integration/cli"
	"etcd-steward/integration/fixture"
	"etcd-steward/integration/forge"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/fail"
)

// TestTLSCheckArguments checks files and listeners from a machine that is no master.
func TestTLSCheckArguments(t *testing.T) {
	etcd, plain := lab.StartEtcd(t, lab.EtcdOptions{TLS: true, UnsafeNoFsync: true}), httptest.NewServer(nil)
	defer plain.Close()
	dir, ca := t.TempDir(), forge.New("ca", nil, forge.CA)
	leaf := forge.New("leaf", ca, forge.Days(-1, 40))
	for name, text := range map[string]string{
		"ca.crt": ca.PEM(), "a.crt": leaf.PEM(), "a.key": leaf.KeyPEM(), "b.pem": leaf.PEM(),
		"b-key.pem": ca.KeyPEM(),
		"c.der":     string(leaf.Raw), "d.crl": forge.Block("X509 CRL", ca.Revoke(leaf)), "empty/.keep": "",
	} {
		fixture.Put(t, dir, name, text)
	}
	addr := strings.TrimPrefix(etcd.Endpoint(0), "https://")
	trusted := addr + " --cacert " + etcd.CA.File
	for _, c := range []struct {
		args string
		code fail.Code
		text string
	}{
		{"@a.crt @ca.crt --cacert @ca.crt", fail.OK, "WHERE 40 file ok"},
		{"@a.crt --cacert " + etcd.CA.File, fail.Wanting, `issuer "CN=ca" is missing`},
		{"@b.pem", fail.Wanting, "b-key.pem does not match"},
		{"@d.crl", fail.Wanting, "is PEM: etcd 3.6 and later reject every certificate"},
		{"@", fail.Wanting, "3 roles have problems"},
		{"@empty", fail.Failed, "no readable certificate found"},
		{"@gone.crt", fail.Usage, "gone.crt: no such file"},
		{trusted + " -o wide", fail.OK, "and accepts certificates of"},
		{
			trusted + " -o wide --cert " + etcd.Pair.Cert + " --key " + etcd.Pair.Key, fail.OK,
			"accepts " + etcd.Pair.Cert,
		},
		{trusted + " --cert @a.crt --key @a.key", fail.Wanting, addr + " rejects"},
		{addr, fail.Wanting, "is not trusted by the system's CAs"},
		{plain.URL, fail.Wanting, "does not use TLS"},
		{lab.FreeAddr(t), fail.Wanting, "is unreachable"},
	} {
		var stdout, stderr strings.Builder
		command := "tls check --timeout=2m " + strings.ReplaceAll(c.args, "@", dir+string(filepath.Separator))
		if code := run(t, &stdout, &stderr, strings.Fields(command)...); code != c.code {
			t.Errorf("%s: exit %d, want %d\n%s%s", command, code, c.code, &stdout, &stderr)
		}
		cli.CheckRolesPage(t, command, stdout.String(), stderr.String(), []string{c.text})
	}
}
