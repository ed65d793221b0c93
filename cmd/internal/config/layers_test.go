package config

import (
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"etcd-steward/backup/store"
)

// settings is the effective config as "value (from)", by field, with the file's directory left out.
func settings(c *Config) map[string]string {
	out := map[string]string{}
	for _, s := range c.Effective() {
		from := s.From
		if c.Path() != "" {
			from = strings.ReplaceAll(from, filepath.Dir(c.Path())+"/", "")
		}
		out[s.Field] = s.Value + " (" + from + ")"
	}
	return out
}

// TestDefaults: the smallest useful file, and what it means on a machine without etcd.
func TestDefaults(t *testing.T) {
	c, err := resolve(t, small, Options{})
	if err != nil {
		t.Fatal(err)
	}
	want := map[string]string{
		"store":                       "s3://bucket/prefix (steward.yaml:1)",
		"s3.endpoint":                 " (default)",
		"s3.region":                   " (default)",
		"s3.path_style":               "false (default)",
		"s3.ca_file":                  " (default)",
		"s3.sse":                      " (default)",
		"azure.account":               " (default)",
		"azure.endpoint":              " (default)",
		"azure.key_file":              " (default)",
		"azure.sas_token_file":        " (default)",
		"azure.identity":              " (default)",
		"azure.client_id":             " (default)",
		"s3.kms_key":                  " (default)",
		"s3.profile":                  " (default)",
		"s3.access_key_id_file":       " (default)",
		"s3.secret_access_key_file":   " (default)",
		"s3.session_token_file":       " (default)",
		"s3.object_lock.mode":         " (default)",
		"s3.object_lock.days":         "0 (default)",
		"encryption.recipients":       recipient + " (steward.yaml:2)",
		"encryption.recipients_file":  " (default)",
		"encryption.identity_file":    " (default)",
		"encryption.none":             "false (default)",
		"trust.hosts":                 " (default)",
		"trust.verifiers":             " (default)",
		"trust.roster_key":            " (default)",
		"trust.operators":             " (default)",
		"trust.key_file":              "/var/lib/steward/signing-key (default)",
		"trust.operator_key_file":     " (default)",
		"clusters[0].name":            "main (default)",
		"clusters[0].endpoints":       "http://127.0.0.1:2379 (default)",
		"clusters[0].tls.ca":          " (default)",
		"clusters[0].tls.cert":        " (default)",
		"clusters[0].tls.key":         " (default)",
		"clusters[0].tls.server_name": " (default)",
		"clusters[0].username":        " (default)",
		"clusters[0].password_file":   " (default)",
		"clusters[0].ping.url_file":   " (default)",
		"notify.urls_file":            " (default)",
		"notify.after":                "1m (default)",
		"clusters[0].health.enabled":  "true (default)", "clusters[0].health.interval": "30s (default)",
		"clusters[0].kit.ca_keys":            "false (default)",
		"clusters[0].heal.enabled":           "false (default)",
		"clusters[0].heal.promote":           "false (default)",
		"clusters[0].kit.paths":              " (default)",
		"clusters[0].health.compare":         "5m (default)",
		"clusters[0].dial_timeout":           "5s (default)",
		"clusters[0].snapshot.schedule":      "0 */6 * * * (default)",
		"clusters[0].snapshot.timezone":      "UTC (default)",
		"clusters[0].snapshot.jitter":        "30s (default)",
		"clusters[0].snapshot.member":        "any (default)",
		"clusters[0].snapshot.spool":         "/var/cache/steward/spool (default)",
		"clusters[0].snapshot.stall_timeout": "1m (default)",
		"clusters[0].snapshot.extra":         "true (default)",
		"clusters[0].snapshot.retries":       "30 (default)",
		"clusters[0].snapshot.compact":       "never (default)",
		"clusters[0].changes.enabled":        "true (default)",
		"clusters[0].changes.flush":          "10s (default)",
		"clusters[0].changes.segment":        "8MiB (default)",
		"clusters[0].changes.spool":          "1GiB (default)",
		"clusters[0].retention.last":         "4 (default)",
		"clusters[0].retention.hourly":       "24 (default)",
		"clusters[0].retention.any_moment":   "3d (default)",
		"clusters[0].retention.daily":        "7 (default)",
		"clusters[0].retention.weekly":       "4 (default)",
		"clusters[0].retention.monthly":      "12 (default)",
		"clusters[0].retention.within":       "0s (default)",
		"clusters[0].renew.enabled":          "false (default)",
		"clusters[0].renew.ca":               " (default)",
		"clusters[0].renew.ca_key":           " (default)",
		"clusters[0].renew.validity":         "365d (default)",
		"clusters[0].prune.without_identity": "false (default)",
		"clusters[0].prune.host":             " (default)",
		"clusters[0].prune.schedule":         "@daily (default)",
		"clusters[0].verify.schedule":        "@daily (default)",
		"clusters[0].verify.deep":            "never (default)",

		"clusters[0].defrag.schedule":                "never (default)",
		"clusters[0].defrag.min_reclaimable":         "100MiB (default)",
		"clusters[0].defrag.pause":                   "30s (default)",
		"clusters[0].defrag.allow_single_member":     "false (default)",
		"clusters[0].drill.schedule":                 "never (default)",
		"clusters[0].drill.allow_identity_on_master": "false (default)",

		"clusters[0].secondary":                        " (default)",
		"clusters[0].changes.proof":                    "1h (default)",
		"clusters[0].standby.dir":                      " (default)",
		"clusters[0].standby.allow_identity_on_master": "false (default)",

		"listen": "127.0.0.1:7379 (default)", "listen_names": " (default)",
		"listen_tls.cert": " (default)", "listen_tls.key": " (default)",
		"listen_tls.token_file": " (default)", "listen_tls.client_ca": " (default)",
		"limits.upload": "unlimited (default)", "limits.download": "unlimited (default)",
		"limits.disk":                "unlimited (default)",
		"restore.accept_older_users": "false (default)",
		"page.fleet":                 "false (default)",
		"log.level":                  "info (default)",
		"log.format":                 "text (default)",
	}
	if diff := cmp.Diff(want, settings(c)); diff != "" {
		t.Errorf("effective (-want +got):\n%s", diff)
	}
}

// TestPrecedence: flag before environment before file before credential before default; each says where it
// came from.
func TestPrecedence(t *testing.T) {
	creds := t.TempDir()
	for _, name := range []string{"etcd-ca", "age-identity", "s3-access-key-id", "s3-secret-access-key"} {
		if err := os.WriteFile(filepath.Join(creds, name), []byte("x\n"), 0o400); err != nil {
			t.Fatal(err)
		}
	}
	// The unit's stand-in for a file that does not exist.
	if err := os.WriteFile(filepath.Join(creds, "s3-session-token"), []byte("\n"), 0o400); err != nil {
		t.Fatal(err)
	}
	c,
		err := resolve(t,
		small+
			"clusters:\n- endpoints: ['https://file:2379']\n  tls: {ca: /file/ca, cert: /file/cert, key: "+
			"/file/key}\n", Options{
			Etcdctl: true,
			LookupEnv: env(map[string]string{
				"ETCDCTL_ENDPOINTS": "https://env:2379", "ETCDCTL_CACERT": "/env/ca",
				"ETCDCTL_USER": "root:hunter2", "ETCDCTL_DIAL_TIMEOUT": "2s",
				"CREDENTIALS_DIRECTORY": creds, "CACHE_DIRECTORY": "/var/cache/other:/more",
			}),
			Flags: []Flag{
				{"--endpoints", "cluster.endpoints", "https://a:2379,https://b:2379"},
				{"--store", "store", "s3://flag/x"},
			},
		})
	if err != nil {
		t.Fatal(err)
	}
	got := settings(c)
	for field, want := range map[string]string{
		"store":                        "s3://flag/x (--store)",
		"clusters[0].endpoints":        "https://a:2379,https://b:2379 (--endpoints)",
		"clusters[0].tls.ca":           "/env/ca (environment ETCDCTL_CACERT)",
		"clusters[0].tls.cert":         "/file/cert (steward.yaml:5)",
		"clusters[0].tls.key":          "/file/key (steward.yaml:5)",
		"clusters[0].username":         "root (environment ETCDCTL_USER)",
		"clusters[0].dial_timeout":     "2s (environment ETCDCTL_DIAL_TIMEOUT)",
		"clusters[0].snapshot.spool":   "/var/cache/other/spool (default)",
		"encryption.identity_file":     creds + "/age-identity (credential age-identity)",
		"s3.access_key_id_file":        creds + "/s3-access-key-id (credential s3-access-key-id)",
		"s3.session_token_file":        " (default)",
		"clusters[0].snapshot.retries": "30 (default)",
	} {
		if got[field] != want {
			t.Errorf("%s: got %s, want %s", field, got[field], want)
		}
	}
	for field, value := range got {
		if strings.Contains(value, "hunter2") {
			t.Errorf("%s shows the password", field)
		}
	}
	if c.Clusters[0].password != "hunter2" {
		t.Error("the password of ETCDCTL_USER is lost")
	}
}

// TestDaemonIgnoresEtcdctl: variables that a shell left behind do not move a daemon to another cluster.
func TestDaemonIgnoresEtcdctl(t *testing.T) {
	c,
		err := resolve(t, small, Options{
		LookupEnv: env(map[string]string{"ETCDCTL_ENDPOINTS": "https://env:2379"}),
	})
	if err != nil {
		t.Fatal(err)
	}
	if got := c.Clusters[0].Endpoints[0]; got != "http://127.0.0.1:2379" {
		t.Errorf("endpoint %s", got)
	}
}

// TestSeveralClusters: flags for one of several clusters need its name, and affect no other.
func TestSeveralClusters(t *testing.T) {
	text := small +
		"clusters:\n- name: main\n  endpoints: ['https://m:2379']\n- name: events\n  endpoints: " +
		"['https://e:2379']\n"
	flag := []Flag{{"--cacert", "cluster.tls.ca", "/flag/ca"}}
	_, err := resolve(t, text, Options{Flags: flag})
	want := "--cacert: several clusters configured (main, events): select one with --cluster"
	if err == nil || err.Error() != want {
		t.Errorf("got %v, want %s", err, want)
	}
	_, err = resolve(t, text, Options{Flags: flag, Cluster: "evnts"})
	if want = `--cacert: unknown cluster "evnts": configured are main, events`; err == nil ||
		err.Error() != want {
		t.Errorf("got %v, want %s", err, want)
	}
	c, err := resolve(t, text, Options{
		Flags: flag, Cluster: "events", Etcdctl: true,
		LookupEnv: env(map[string]string{"ETCDCTL_DIAL_TIMEOUT": "3s"}),
	})
	if err != nil {
		t.Fatal(err)
	}
	if c.Clusters[0].TLS.CA != "" || c.Clusters[1].TLS.CA != "/flag/ca" ||
		time.Duration(c.Clusters[0].DialTimeout) != 5*time.Second ||
		time.Duration(c.Clusters[1].DialTimeout) != 3*time.Second {
		t.Errorf("got %+v", c.Clusters)
	}
	// Without a name, the variables are about neither, and no warning is printed: the shell may be about
	// something else.
	if _, err := resolve(t, text, Options{
		Etcdctl:   true,
		LookupEnv: env(map[string]string{"ETCDCTL_DIAL_TIMEOUT": "x"}),
	}); err != nil {
		t.Error(err)
	}
}

// TestNoFile: the CLI works from flags alone, with a cluster of the name that was asked for.
func TestNoFile(t *testing.T) {
	c, err := Resolve(Options{
		Path: filepath.Join(t.TempDir(), "missing.yaml"), Optional: true, Cluster: "events",
		Root: t.TempDir(), LookupEnv: noEnv,
		Flags: []Flag{
			{"--store", "store", "file:///backups"},
			{"--dial-timeout", "cluster.dial_timeout", "9s"},
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	if c.Path() != "" || c.Clusters[0].Name != "events" || c.Store != "file:///backups" ||
		time.Duration(c.Clusters[0].DialTimeout) != 9*time.Second {
		t.Errorf("got %+v", c)
	}
	_, err = Resolve(Options{
		LookupEnv: noEnv, Root: t.TempDir(),
		Flags: []Flag{{"--dial-timeout", "cluster.dial_timeout", "soon"}},
	})
	if want := `--dial-timeout: invalid duration "soon": want for example 90s, 6h, 7d or 2w`; err == nil ||
		err.Error() != want {
		t.Errorf("got %v, want %s", err, want)
	}
	_, err = Resolve(Options{
		LookupEnv: noEnv, Root: t.TempDir(),
		Flags: []Flag{{"--store", "store", "http://x"}},
	})
	if want := `--store: store: "http://x": want s3://bucket/prefix, az://container/prefix, or the absolute path of a directory`; err == nil || err.Error() != want {
		t.Errorf("got %v, want %s", err, want)
	}
}

// TestDefaultsAreFields: the tables name fields that exist.
func TestDefaultsAreFields(t *testing.T) {
	c, err := resolve(t, small+"copies: [{store: /a}]", Options{})
	if err != nil {
		t.Fatal(err)
	}
	known := map[string]bool{}
	for _, s := range c.Effective() {
		known[anyCluster(s.Field)] = true
	}
	for field := range defaults {
		if !known[field] {
			t.Errorf("a default for %s, which is no field", field)
		}
	}
	for field := range credentialNames {
		if !known[field] {
			t.Errorf("a credential for %s, which is no field", field)
		}
	}
}

// TestRecords: changes are recorded by default, where snapshots are taken and nowhere else; in systemd's
// state directory.
func TestRecords(t *testing.T) {
	for text, want := range map[string]bool{
		"": true, "- name: a\n  changes: {enabled: false}\n": false,
		"- name: a\n  snapshot: {schedule: never}\n":                              false,
		"- name: a\n  snapshot: {schedule: never}\n  changes: {enabled: false}\n": false,
	} {
		if text != "" {
			text = "clusters:\n" + text
		}
		c, err := resolve(t, small+text,
			Options{LookupEnv: env(map[string]string{"STATE_DIRECTORY": "/state:/more"})})
		if err != nil {
			t.Fatal(err)
		}
		if got := c.Clusters[0].Records(); got != want {
			t.Errorf("%q: records %t, want %t", text, got, want)
		}
		if dir := c.Clusters[0].ChangesDir(); dir != "/state/changes/"+c.Clusters[0].Name {
			t.Errorf("%q: spools in %s", text, dir)
		}
	}
}

// TestPathStyleShown: what is shown is what the store is asked with: buckets behind the endpoint when there
// is one and nobody says otherwise.
func TestPathStyleShown(t *testing.T) {
	for text, want := range map[string]string{
		small: "false (default)",
		small + "s3: {endpoint: https://s3.example.org}\n":                    "true (default)",
		small + "s3: {endpoint: https://s3.example.org, path_style: false}\n": "false (steward.yaml:3)",
		small + "s3: {path_style: true}\n":                                    "true (steward.yaml:3)",
	} {
		c, err := resolve(t, text, Options{})
		if err != nil {
			t.Fatal(err)
		}
		if got := settings(c)["s3.path_style"]; got != want {
			t.Errorf("%s: got %s, want %s", text, got, want)
		}
		st, err := c.StoreConfig()
		if err != nil {
			t.Fatal(err)
		}
		used := st.S3.Endpoint != "" // as backup/store says of nil
		if st.S3.PathStyle != nil {
			used = *st.S3.PathStyle
		}
		if used != c.S3.PathStyle {
			t.Errorf("%s: shown %v, used %v", text, c.S3.PathStyle, used)
		}
	}
}

// TestStoreOverridden: a directory that is named instead of the configured store, such as a copy of the
// repository, needs nothing of what the file says about S3.
func TestStoreOverridden(t *testing.T) {
	text := "store: s3://backups/etcd\ns3:\n  endpoint: https://s3.example.org\n  region: eu\n  " +
		"access_key_id_file: /k\n  secret_access_key_file: /s\n  " +
		"object_lock: {mode: governance, days: 30}\n" +
		"encryption: {none: true}\nclusters:\n- endpoints: ['http://127.0.0.1:1']\n"
	for _, url := range []string{"/mnt/usb", "file:///mnt/usb"} {
		for _, name := range []string{"--store", Variable + "STEWARD_STORE"} {
			c, err := resolve(t, text, Options{Flags: []Flag{{name, "store", url}}})
			if err != nil {
				t.Errorf("%s %s: %v", name, url, err)
				continue
			}
			if sc, err := c.StoreConfig(); err != nil || sc.URL != url ||
				!reflect.DeepEqual(sc.S3, store.S3Options{}) {
				t.Errorf("%s %s: got %+v, %v", name, url, sc, err)
			}
		}
	}
	// A bucket elsewhere is reached as the file says.
	if c, err := resolve(t, text, Options{Flags: []Flag{{"--store", "store", "s3://other"}}}); err != nil ||
		c.S3.Endpoint != "https://s3.example.org" || c.S3.ObjectLock.Days != 30 {
		t.Errorf("another bucket: %+v, %v", c, err)
	}
}
