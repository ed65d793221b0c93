package config

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"etcd-steward/integration/fixture"
	"etcd-steward/integration/forge"
	"etcd-steward/internal/host"
)

// TestCredentialsOfClusters: a cluster's own credentials come before those for all, and neither is mixed with
// files of the config or forced upon plain http.
func TestCredentialsOfClusters(t *testing.T) {
	creds := t.TempDir()
	for _, name := range []string{"etcd-ca", "etcd-cert", "etcd-key", "etcd-ca.events"} {
		if err := os.WriteFile(filepath.Join(creds, name), []byte("x\n"), 0o400); err != nil {
			t.Fatal(err)
		}
	}
	c, err := resolve(t, small+`clusters:
- {name: main, endpoints: ["https://m:2379"]}
- {name: events, endpoints: ["https://e:2379"]}
- {name: plain, endpoints: ["http://p:2379"]}
- {name: other, endpoints: ["https://o:2379"], tls: {ca: /other/ca}}
- {name: named, endpoints: ["https://n:2379"], tls: {server_name: etcd}}
`, Options{LookupEnv: env(map[string]string{"CREDENTIALS_DIRECTORY": creds})})
	if err != nil {
		t.Fatal(err)
	}
	want := []host.ClientTLS{
		{CA: creds + "/etcd-ca", Cert: creds + "/etcd-cert", Key: creds + "/etcd-key"},
		{CA: creds + "/etcd-ca.events", Cert: creds + "/etcd-cert", Key: creds + "/etcd-key"},
		{},
		{CA: "/other/ca"},
		{CA: creds + "/etcd-ca", Cert: creds + "/etcd-cert", Key: creds + "/etcd-key", ServerName: "etcd"},
	}
	for i := range want {
		if c.Clusters[i].TLS != want[i] {
			t.Errorf("%s: got %+v, want %+v", c.Clusters[i].Name, c.Clusters[i].TLS, want[i])
		}
	}
	// Without configured endpoints, the unit's credentials on kubeadm masters determine how etcd is reached.
	c, err = resolve(t, small, Options{LookupEnv: env(map[string]string{"CREDENTIALS_DIRECTORY": creds})})
	if err != nil {
		t.Fatal(err)
	}
	if c.Clusters[0].Endpoints[0] != "https://127.0.0.1:2379" || c.Clusters[0].TLS != want[0] {
		t.Errorf("got %+v", c.Clusters[0])
	}
}

// TestCredentialsWithoutSystemd: root on a master reaches the store with the daemon's credentials, but for
// keys that the user's own environment names.
func TestCredentialsWithoutSystemd(t *testing.T) {
	root := t.TempDir()
	creds := root + credentialsDir
	if err := os.MkdirAll(creds, 0o700); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"s3-access-key-id", "s3-secret-access-key", "s3-ca", "age-identity"} {
		if err := os.WriteFile(filepath.Join(creds, name), []byte("x\n"), 0o400); err != nil {
			t.Fatal(err)
		}
	}
	for name, c := range map[string]struct {
		env  map[string]string
		keys string
		ca   string
	}{
		"nothing else": {nil, creds + "/s3-access-key-id", creds + "/s3-ca"},
		"own keys":     {map[string]string{"AWS_ACCESS_KEY_ID": "mine"}, "", creds + "/s3-ca"},
		"a profile":    {map[string]string{"AWS_PROFILE": "mine"}, "", creds + "/s3-ca"},
		"systemd's":    {map[string]string{"CREDENTIALS_DIRECTORY": t.TempDir()}, "", ""},
	} {
		got, err := Resolve(Options{Path: write(t, small), Root: root, LookupEnv: env(c.env)})
		if err != nil {
			t.Fatal(err)
		}
		if got.S3.AccessKeyIDFile != c.keys || got.S3.CAFile != c.ca {
			t.Errorf("%s: keys %q, CA %q, want %q, %q", name, got.S3.AccessKeyIDFile, got.S3.CAFile, c.keys,
				c.ca)
		}
	}
}

// TestUnitsLoadTheCredentials: a name that a unit lacks works for root's commands, and not for the service.
func TestUnitsLoadTheCredentials(t *testing.T) {
	for unit, fields := range map[string]string{
		"stewardd.service":    ".",
		"steward-kit.service": `^(s3\.|azure\.|encryption\.recipients)`, // a kit is only encrypted and stored
	} {
		var want []string
		for field, name := range credentialNames {
			if regexp.MustCompile(fields).MatchString(field) {
				want = append(want, name)
			}
		}
		slices.Sort(want)
		text := string(forge.Must(os.ReadFile("../../../systemd/" + unit)))
		for _, line := range []string{
			`(?m)^LoadCredential=(?:(.*):/etc/steward/credentials/|(etcd-.*):/etc/kubernetes/)`,
			`(?m)^SetCredential=(.*):\\n()$`,
		} {
			var got []string
			for _, m := range regexp.MustCompile(line).FindAllStringSubmatch(text, -1) {
				got = append(got, m[1]+m[2])
			}
			slices.Sort(got)
			if diff := cmp.Diff(want, got); diff != "" {
				t.Errorf("%s, lines %s (-want +got):\n%s", unit, line, diff)
			}
		}
	}
}

// TestCredentialsStillRefused: only a copy or an unused credential is spared. The first store must not fall
// back to another login, and pages on the network must not lose their protection.
func TestCredentialsStillRefused(t *testing.T) {
	for _, c := range []struct{ text, names, want string }{
		{small, "s3-access-key-id", "must be set together"},
		{inAzure + "encryption: {none: true}", "azure-key azure-sas-token", "cannot be combined"},
		{small + "listen: ':1'", "listen-token", "requires cert and key"},
		{small + "listen: ':1'", "listen-cert listen-token", "must be set together"},
	} {
		dir := t.TempDir()
		for name := range strings.FieldsSeq(c.names) {
			fixture.Put(t, dir, name, "x")
		}
		cfg, err := resolve(t, c.text, Options{LookupEnv: env(map[string]string{"CREDENTIALS_DIRECTORY": dir})})
		if err == nil {
			err = cfg.checkDaemon().err()
		}
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s with %s: got %v, want %q", c.text, c.names, err, c.want)
		}
	}
}

// TestKeyFilesWithSpaces: an S3 key has no spaces, so those of a paste or an editor do not count.
func TestKeyFilesWithSpaces(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{"s3-access-key-id": "\n id \t\n", "s3-secret-access-key": "secret \r\n  \n"} {
		forge.Must(0, os.WriteFile(dir+"/"+name, []byte(text), 0o600))
	}
	cfg := forge.Must(resolve(t, small, Options{LookupEnv: env(map[string]string{"CREDENTIALS_DIRECTORY": dir})}))
	if sc, err := cfg.StoreConfig(); err != nil || sc.S3.AccessKeyID != "id" || sc.S3.SecretAccessKey != "secret" {
		t.Errorf("got %q, %q, %v", sc.S3.AccessKeyID, sc.S3.SecretAccessKey, err)
	}
}
