package config

import (
	"encoding/base64"
	"encoding/pem"
	"os"
	"strings"
	"testing"
	"time"

	"golang.org/x/text/encoding/unicode"

	"etcd-steward/integration/lab"
	"etcd-steward/internal/fail"
)

func TestSpellings(t *testing.T) {
	c, err := resolve(t, `store: s3://b
s3: {endpoint: "minio:9000", path_style: off}
encryption: {none: Yes}
log: {level: WARNING}
clusters:
- endpoints: a:2379, b:2379
  snapshot: {schedule: Off, timezone: utc}
  prune: {schedule: 1d}
  changes: {segment: 8 MiB}
  retention: {within: 7 days}
`, Options{})
	if err != nil {
		t.Fatal(err)
	}
	for field, want := range map[string]string{
		"s3.endpoint": "https://minio:9000", "s3.path_style": "false", "encryption.none": "true", "log.level": "warn",
		"clusters[0].endpoints": "http://a:2379,http://b:2379", "clusters[0].snapshot.schedule": "never",
		"clusters[0].snapshot.timezone": "UTC", "clusters[0].prune.schedule": "@every 24h",
		"clusters[0].changes.segment": "8MiB", "clusters[0].retention.within": "7d",
	} {
		if got := settings(c)[field]; !strings.HasPrefix(got, want+" (steward.yaml") {
			t.Errorf("%s: got %s, want %s", field, got, want)
		}
	}
}

// TestEtcdctlVariables: a value is read as etcdctl does, and a wrong one is an error only for a connection.
func TestEtcdctlVariables(t *testing.T) {
	for _, c := range []struct{ vars, user, want string }{
		{"ENDPOINTS=a:1,[::1]:2", "", "http://a:1,http://[::1]:2 :"},
		{"ENDPOINTS=a:1 CACERT=" + lab.NewCA(t).File, "", "https://a:1 :"},
		{"ENDPOINTS=a:1,https://b:1", "", "https://a:1,https://b:1 :"},
		{"ENDPOINTS=http://a:1 CACERT=/none CERT=/none PASSWORD=p", "", "http://a:1 :"},
		{"PASSWORD=p", "root", " root:p"},
		{"USER=other:x", "root:p:q", " root:p:q"},
		{"USER=root", "", "set ETCDCTL_PASSWORD, or pass --password-file"},
		{"CERT=/none", "", "cert and key must be set together"},
		{"ENDPOINTS=unix://a", "", "want a URL such as https://127.0.0.1:2379"},
		{"ENDPOINTS=,", "", "environment ETCDCTL_ENDPOINTS: empty entry in the list"},
	} {
		vars := map[string]string{}
		for pair := range strings.FieldsSeq(c.vars) {
			name, value, _ := strings.Cut(pair, "=")
			vars["ETCDCTL_"+name] = value
		}
		opts := Options{Etcdctl: true, CheckEtcdLater: true, LookupEnv: env(vars)}
		if c.user != "" {
			opts.Flags = []Flag{{"--user", "cluster.username", c.user}}
		}
		cfg, err := resolve(t, small, opts)
		if err != nil {
			t.Fatalf("%s: %v", c.vars, err)
		}
		etcd, err := cfg.Clusters[0].Etcd()
		got := strings.Join(etcd.Endpoints, ",") + " " + etcd.Username + ":" + etcd.Password
		if fail.ExitCode(err) == fail.Usage {
			got = err.Error()
		}
		if !strings.HasSuffix(got, c.want) {
			t.Errorf("%s: got %q, want %q", c.vars, got, c.want)
		}
	}
}

func TestFormsOfKeys(t *testing.T) {
	pair := lab.NewCA(t).Issue(t, "one", time.Now().Add(time.Hour))
	raw, err := os.ReadFile(pair.Key)
	if err != nil {
		t.Fatal(err)
	}
	key := string(raw)
	block, _ := pem.Decode(raw)
	wide, _ := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(key)
	for i, c := range []struct{ text, cause string }{
		{"\ufeff" + key, ""},
		{wide, ""},
		{"  " + strings.ReplaceAll(key, "\n", "\r\n  "), ""},
		{strings.ReplaceAll(key, block.Type, "ENCRYPTED PRIVATE KEY"), "passphrase"},
		{strings.Replace(key, "\n", "\nProc-Type: 4,ENCRYPTED\nDEK-Info: AES-256-CBC,00\n\n", 1), "passphrase"},
		{strings.ReplaceAll(key, block.Type, "CERTIFICATE"), `type "CERTIFICATE"`},
		{key[:80], "truncated"},
		{string(block.Bytes), "DER"},
		{base64.StdEncoding.EncodeToString(raw), "base64"},
	} {
		_, err := new(Config).readPair("tls", pair.Cert, write(t, c.text))
		if (err == nil) != (c.cause == "") ||
			err != nil && (!strings.Contains(err.Error(), "tls.key: ") || !strings.Contains(err.Error(), c.cause)) {
			t.Errorf("form %d: got %v, want %q", i, err, c.cause)
		}
	}
}
