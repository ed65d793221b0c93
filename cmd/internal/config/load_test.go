package config

import (
	"encoding/base64"
	"encoding/pem"
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/text/encoding/unicode"

	"etcd-steward/backup/store"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/fail"
)

const recipient = "age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p"

// small is the smallest config that a daemon runs with.
const small = "store: s3://bucket/prefix\nencryption: {recipients: [" + recipient + "]}\n"

// write puts a config in a file of mode 0600 and returns its path.
func write(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "steward.yaml")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func noEnv(string) (string, bool) { return "", false }

func env(vars map[string]string) func(string) (string, bool) {
	return func(name string) (string, bool) { v, ok := vars[name]; return v, ok }
}

// resolve reads text as a daemon would, on a machine without etcd.
func resolve(t *testing.T, text string, opts Options) (*Config, error) {
	t.Helper()
	opts.Path, opts.Root = write(t, text), t.TempDir()
	if opts.LookupEnv == nil {
		opts.LookupEnv = noEnv
	}
	return Resolve(opts)
}

// TestAllProblems: one run shows everything that is wrong, in the order of the file.
func TestAllProblems(t *testing.T) {
	_, err := resolve(t, "listne: x\nlog: {levl: x}\nlog: {}\nencryption:\n  none: 2\n", Options{})
	var lines []string
	for line := range strings.SplitSeq(err.Error(), "\n") {
		_, after, _ := strings.Cut(line, "steward.yaml:")
		lines = append(lines, after)
	}
	want := []string{
		`1: unknown field "listne" (did you mean "listen"?)`,
		`2: unknown field "levl" in log (did you mean "level"?)`,
		`3: duplicate field "log", first on line 2`,
		`5: encryption.none: "2" is not true or false`,
	}
	if diff := cmp.Diff(want, lines); diff != "" {
		t.Errorf("problems (-want +got):\n%s", diff)
	}
}

// TestNoSecretInErrors: a secret key in the wrong place is not repeated where logs keep it.
func TestNoSecretInErrors(t *testing.T) {
	const key = "AGE-SECRET-KEY-1QQQQQQQQQQQQQQQQQQQQQQQQQQQQQQQQQQQQQQQQQQQQQQQQQQQQQQQQQ"
	_, err := resolve(t, "store: s3://b\nencryption:\n  recipients: ["+key+"]\n", Options{})
	if err == nil || strings.Contains(err.Error(), "QQQQ") ||
		!strings.Contains(err.Error(), "this is a secret key") {
		t.Errorf("got %v", err)
	}
	_, err = resolve(t, "store: s3://AKIA:hunter2@b\n", Options{})
	if err == nil || strings.Contains(err.Error(), "hunter2") {
		t.Errorf("got %v", err)
	}
}

func TestDaemonNeeds(t *testing.T) {
	for name, c := range map[string]struct{ text, want string }{
		"nothing": {
			"listen: :1\n",
			"store: required: s3://bucket/prefix, az://container/prefix, or the absolute path of a directory\nencryption: set " +
				"recipients (age1...), or none: true",
		},
		"no encryption": {
			"store: s3://b\n",
			"encryption: set recipients (age1...), or none: true",
		},
		"no work": {
			"store: s3://b\nclusters:\n- snapshot: {schedule: never}\n  prune: {schedule: never}\n  " +
				"verify: {schedule: never}\n",
			"2: clusters: every schedule is never: there is nothing to do",
		},
		"a janitor needs no recipients": {"store: s3://b\nclusters:\n- snapshot: {schedule: never}\n", ""},
		"small":                         {small, ""},
	} {
		t.Run(name, func(t *testing.T) {
			path := write(t, c.text)
			_, err := Load(path)
			got := ""
			if err != nil {
				got = strings.ReplaceAll(strings.ReplaceAll(err.Error(), path+": ", ""), path+":", "")
			}
			if got != c.want {
				t.Errorf("got  %s\nwant %s", got, c.want)
			}
		})
	}
	if _, err := Load("/nonexistent/steward.yaml"); fail.ExitCode(err) != fail.Usage {
		t.Errorf("a missing file: got %v", err)
	}
}

// TestStoresThatNeverOpen: what store.Open refuses for its form, a configuration is refused for too, at its
// line: before a daemon begins, or gives up a store that works.
func TestStoresThatNeverOpen(t *testing.T) {
	long := strings.Repeat("abcdefghi/", 100)
	for _, c := range []struct {
		url, endpoint string
		good          bool
	}{
		{"s3://bucket", "", true},
		{"s3://bucket/", "", true},
		{"s3://My_Old.Bucket/a/b", "https://s3.example.org:9000/gateway", true},
		{"/var/backups", "", true},
		{"/var/my backups?#%", "", true},
		{"file:///var/backups/", "", true},
		{"s3://bkt/a b", "", false},
		{"s3://bkt/a%20b", "", false},
		{"s3://bkt?x=1", "", false},
		{"s3://bkt/p?", "", false},
		{"s3://bkt/../x", "", false},
		{"s3://bkt/.x", "", false},
		{"s3://bkt/a//b", "", false},
		{"s3://bkt/" + long, "", false},
		{"s3://bkt/ü", "", false},
		{"s3://bkt/p#f", "", false},
		{"s3://b kt/p", "", false},
		{"s3://-bkt/p", "", false},
		{"s3://s3.example.org:9000/bkt", "", false},
		{"s3:bkt/p", "", false},
		{"S3//bkt", "", false},
		{"backups", "", false},
		{"./backups", "", false},
		{"file:backups", "", false},
		{"file://backups/x", "", false},
		{"s3://bkt", "https://s3.example.org?x=1", false},
		{"s3://bkt", "https://s3.example.org#x", false},
		{"s3://bkt", "https://:9000", false},
		{"s3://bkt", "https://s3.example.org:99999", false},
		{"s3://bkt", "https://s3.example.org:0", false},
		{"s3://bkt", "ftp://s3.example.org", false},
	} {
		text := "encryption: {none: true}\nstore: " + strconv.Quote(c.url) + "\n"
		if c.endpoint != "" {
			text += "s3: {endpoint: " + strconv.Quote(c.endpoint) + "}\n"
		}
		_, err := resolve(t, text+"clusters:\n- endpoints: ['http://127.0.0.1:1']\n", Options{})
		if (err == nil) != c.good || err != nil && !strings.Contains(err.Error(), "yaml:") {
			t.Errorf("configuration with %s at %q: %v", c.url, c.endpoint, err)
		}
		_, err = store.Open(t.Context(), store.Config{URL: c.url, S3: store.S3Options{
			Endpoint: c.endpoint, Region: "eu", AccessKeyID: "a",
			SecretAccessKey: "b",
		}})
		if refused := errors.Is(err, store.Invalid); refused == c.good {
			t.Errorf("opening %s at %q: %v", c.url, c.endpoint, err)
		}
	}
}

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
