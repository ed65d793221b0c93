package config

import (
	"fmt"
	"strings"
	"testing"

	"etcd-steward/integration/fixture"
)

// TestDetectWhileEnablingTLS resolves the configuration in each phase between plaintext and mutual TLS.
func TestDetectWhileEnablingTLS(t *testing.T) {
	const files = " --trusted-ca-file=/ca --cert-file=/cert --key-file=/key"
	for name, c := range map[string]struct{ listen, file, credential, want string }{
		"credentials come early": {"http://a:1", "", "etcd-ca", "[http://a:1]"},
		"both on one port":       {"http://a:1,https://a:1" + files, "", "", "[https://a:1] /ca /cert"},
		"on two ports":           {"http://a:1,https://a:2" + files, "", "", "[http://a:1]"},
		"endpoints in the file":  {"https://a:1" + files, "https://a:1", "", "[https://a:1] /ca /cert"},
		"of another cluster":     {"https://a:1" + files, "https://b:1", "", "[https://b:1]"},
	} {
		opts := Options{Root: t.TempDir(), LookupEnv: func(string) (string, bool) { return "", false }}
		fixture.Put(t, opts.Root, "etc/systemd/system/etcd.service",
			"[Service]\nExecStart=/bin/etcd --listen-client-urls="+c.listen+"\n")
		if c.file != "" {
			opts.Path = opts.Root + "/steward.yaml"
			fixture.Put(t, opts.Root, "steward.yaml", "clusters: [{name: a, endpoints: ['"+c.file+"']}]\n")
		}
		if c.credential != "" {
			fixture.Put(t, opts.Root, credentialsDir+"/"+c.credential, "a certificate")
		}
		cfg, err := Resolve(opts)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		cl := cfg.Clusters[0]
		if got := strings.TrimSpace(fmt.Sprintln(cl.Endpoints, cl.TLS.CA, cl.TLS.Cert)); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}
