package conf

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/etcd/server/v3/embed"
)

// TestYAMLForEtcd checks that etcd itself reads the YAML that SetEtcdYAML writes.
func TestYAMLForEtcd(t *testing.T) {
	values := map[string]string{
		"name": "m1", "data-dir": "/var/lib/etcd", "listen-peer-urls": "https://10.0.0.1:2380",
		"listen-client-urls":          "https://10.0.0.1:2379,https://127.0.0.1:2379",
		"initial-advertise-peer-urls": "https://10.0.0.1:2380",
		"advertise-client-urls":       "https://10.0.0.1:2379", "initial-cluster": "m1=https://10.0.0.1:2380",
		"initial-cluster-state": "existing", "initial-cluster-token": "a: b",
		"quota-backend-bytes": "8589934592", "snapshot-count": "5000",
		"cert-file": "/c", "key-file": "/k", "trusted-ca-file": "/ca", "client-cert-auth": "true",
		"peer-cert-file": "/pc", "peer-key-file": "/pk",
		"peer-trusted-ca-file": "/pca", "peer-client-cert-auth": "true", "peer-cert-allowed-cn": "etcd",
		"peer-skip-client-san-verification": "true",
		"log-outputs":                       "stderr",
		"cipher-suites":                     "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384",
		"auto-compaction-retention":         "8",
		"strict-reconfig-check":             "false",
	}
	for _, start := range []string{
		"",
		"# mine\nname: other # x\nclient-transport-security:\n    cert-file: /old\n",
	} {
		text := []byte(start)
		for _, f := range sortedKeys(values) {
			var err error
			if text, err = SetEtcdYAML(text, f, values[f]); err != nil {
				t.Fatal(err)
			}
		}
		if start != "" && !strings.HasPrefix(string(text), "# mine\nname: m1 # x\n") {
			t.Errorf("comments are lost:\n%s", text)
		}
		c := readByEtcd(t, text)
		if c.Name != "m1" || len(c.ListenClientUrls) != 2 || c.QuotaBackendBytes != 8589934592 ||
			!c.ClientTLSInfo.ClientCertAuth || c.ClientTLSInfo.CertFile != "/c" ||
			!c.PeerTLSInfo.ClientCertAuth || c.PeerTLSInfo.TrustedCAFile != "/pca" ||
			!c.PeerTLSInfo.SkipClientSANVerify || len(c.CipherSuites) != 2 ||
			c.InitialClusterToken != "a: b" || c.ClusterState != "existing" || c.StrictReconfigCheck ||
			c.SnapshotCount != 5000 {
			t.Errorf("etcd reads %+v from\n%s", c, text)
		}
		for _, f := range sortedKeys(values) {
			var err error
			if text, err = SetEtcdYAML(text, f, ""); err != nil {
				t.Fatal(err)
			}
		}
		left, err := ReadEtcdYAML(text, "")
		if err != nil || len(left) > 2 { // blocks that are empty now
			t.Errorf("left over: %v, %v\n%s", left, err, text)
		}
	}
}

func readByEtcd(t *testing.T, text []byte) *embed.Config {
	t.Helper()
	file := filepath.Join(t.TempDir(), "etcd.yml")
	if err := os.WriteFile(file, text, 0o600); err != nil {
		t.Fatal(err)
	}
	c, err := embed.ConfigFromFile(file)
	if err != nil {
		t.Fatalf("etcd: %v\n%s", err, text)
	}
	return c
}

const (
	anchoredTLS = clientBlock + ": &tls\n  cert-file: /c\n  key-file: /k\n"
	aliasedTLS  = anchoredTLS + peerBlock + ": *tls\n"
	mergedTLS   = anchoredTLS + peerBlock + ":\n  <<: *tls\n  key-file: /pk\n"
	mergedLast  = anchoredTLS + peerBlock + ":\n  key-file: /pk\n  <<: *tls\n"
)

// TestAliasesAndRepeats is a regression test: peer certificates behind an alias were not read, and an edit
// dropped them. Removing a repeated key brought its earlier value back.
func TestAliasesAndRepeats(t *testing.T) {
	for _, c := range []struct {
		text, flag, value string
		want              string // the files for clients and for peers
	}{
		{aliasedTLS, "name", "a", "/c,/k,/c,/k"},
		{aliasedTLS, "cert-file", "/new", "/new,/k,/c,/k"},
		{aliasedTLS, "peer-cert-file", "/new", "/c,/k,/new,/k"},
		{mergedTLS, "peer-cert-file", "/new", "/c,/k,/new,/pk"},
		{mergedTLS, "key-file", "/new", "/c,/new,/c,/pk"},
		{mergedTLS, "peer-key-file", "", "/c,/k,/c,"},
		{mergedLast, "cert-file", "/new", "/new,/k,/c,/k"},
		{mergedLast, "peer-key-file", "/new", "/c,/k,/c,/new"},
		{strings.Replace(mergedTLS, "  cert-file: /c\n", "", 1), "key-file", "", ",,,/pk"},
		{clientBlock + ":\n  key-file: &k /k\n" + peerBlock + ":\n  key-file: *k\n", "key-file", "", ",,,/k"},
		{anchoredTLS + "  cert-file: /again\n", "cert-file", "", ",/k,,"},
		{anchoredTLS + clientBlock + ": {key-file: /again}\n", "name", "a", ",/again,,"},
	} {
		out, err := SetEtcdYAML([]byte(c.text), c.flag, c.value)
		if err != nil || c.flag == "name" && !strings.HasPrefix(string(out), c.text) {
			t.Fatalf("%+v: got %q, %v", c, out, err)
		}
		s, err := ReadEtcdYAML(out, "")
		e := readByEtcd(t, out)
		for reader, files := range map[string][]string{
			"ReadYAML": {
				s["cert-file"].Value, s["key-file"].Value,
				s["peer-cert-file"].Value, s["peer-key-file"].Value,
			},
			"etcd": {
				e.ClientTLSInfo.CertFile, e.ClientTLSInfo.KeyFile,
				e.PeerTLSInfo.CertFile, e.PeerTLSInfo.KeyFile,
			},
		} {
			if got := strings.Join(files, ","); err != nil || got != c.want {
				t.Errorf("%+v: %s reads %s (%v)", c, reader, got, err)
			}
		}
	}
}

func sortedKeys(m map[string]string) []string {
	return slices.Sorted(maps.Keys(m))
}

// TestMisplacedInYAML is a regression test: a cert-file outside its block, which etcd ignores, was read as
// the member's certificate.
func TestMisplacedInYAML(t *testing.T) {
	got, err := ReadEtcdYAML([]byte("name: a\ncert-file: /x\npeer-key-file: /y\n"+
		"client-transport-security: {name: b, key-file: /z}\n"), "")
	if err != nil || len(got) != 2 || got["name"].Value != "a" || got["key-file"].Value != "/z" {
		t.Errorf("got %v, %v", got, err)
	}
}

// FuzzYAML checks for any YAML file that a changed flag is read back and that no other setting changes.
func FuzzYAML(f *testing.F) {
	f.Add("~", "0")
	f.Add(mergedTLS, "")
	f.Add("name: a\nclient-transport-security: {cert-file: /x}\n", "b")
	f.Add("# c\npeer-transport-security:\n  cert-file: 'x'\n  # d\nname: \"a\"\n...\n", "c: d")
	f.Fuzz(func(t *testing.T, text, value string) {
		before, err := ReadEtcdYAML([]byte(text), "")
		if err != nil || len(text) > 1<<16 ||
			strings.ContainsFunc(value, func(r rune) bool { return r < ' ' || r == 0x7f || r == 0xfffd }) {
			return
		}
		for _, flag := range []string{"name", "cert-file", "peer-cert-file"} {
			out, err := SetEtcdYAML([]byte(text), flag, value)
			if err != nil {
				continue
			}
			after, err := ReadEtcdYAML(out, "")
			if err != nil {
				t.Fatalf("%s=%q made %q of %q: %v", flag, value, out, text, err)
			}
			if after[flag].Value != value || !before.EqualExcept(after, flag, clientBlock, peerBlock) {
				t.Fatalf("%s=%q made %q of %q: %v, before %v", flag, value, out, text, after, before)
			}
		}
	})
}
