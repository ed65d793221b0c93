package setup

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
)

const recipient = "age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p"

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestEditConfig(t *testing.T) {
	shared := &coord.RosterSettings{Recipients: []string{recipient}}
	const prune = "prune:\n      without_identity: true\n"
	const cluster, declined = "clusters:\n  - " + prune, "clusters: [{prune: {without_identity: false}}]\n"
	encryption := "encryption:\n  recipients: [" + recipient + "]\n"
	for name, c := range map[string]struct {
		before string
		a      Answers
		after  string
	}{
		"new": {
			"",
			Answers{Store: "s3://b/p", Shared: shared, Cluster: "main"},
			configHeader + "store: s3://b/p\n" + encryption + cluster,
		},
		"same values keep the text": {
			"store:   '/b'\n\nencryption: {none: true}\n" + declined,
			Answers{Store: "/b", Shared: &coord.RosterSettings{}},
			"store:   '/b'\n\nencryption: {none: true}\n" + declined,
		},
		"other settings and comments stay": {
			"# ours\nstore: /a # old disk\nclusters:\n  - retention: {last: 9}\n",
			Answers{Store: "/b", Cluster: "events", Endpoints: []string{"http://m1:2379"}},
			"# ours\nstore: /b # old disk\nclusters:\n  - retention: {last: 9}\n    name: events\n" +
				"    endpoints: ['http://m1:2379']\n    " + prune,
		},
		"a directory has no S3": {"store: s3://b\ns3: {region: r}\n", Answers{Store: "/b"}, "store: /b\n" + cluster},
		"the roster replaces local recipients": {
			"encryption:\n  none: true\n  recipients_file: /x\n", Answers{Shared: shared}, encryption + cluster,
		},
		"declining is a choice": {
			"store: /b\n", Answers{CAKeys: new(bool)}, "store: /b\nclusters:\n  - kit:\n      ca_keys: false\n    " + prune,
		},
		"an answer is never YAML": {
			"store: /b\n",
			Answers{Username: "a\nlisten: x"},
			"store: /b\nclusters:\n  - username: |-\n      a\n      listen: x\n    " + prune,
		},
	} {
		got, err := editConfig([]byte(c.before), c.a)
		if err != nil || string(got) != c.after {
			t.Errorf("%s: %v\n%s\nwant\n%s", name, err, got, c.after)
		}
	}
}

func TestDropIns(t *testing.T) {
	const dir = "/etc/kubernetes/pki/etcd/"
	kubeadm := host.ClientTLS{
		CA: dir + "ca.crt", Cert: dir + "healthcheck-client.crt", Key: dir + "healthcheck-client.key",
	}
	for _, f := range dropIns(Answers{Store: "s3://b", TLS: kubeadm}) {
		if f.Content != nil {
			t.Errorf("kubeadm and S3 need no %s:\n%s", f.Path, f.Content)
		}
	}
	got := string(dropIns(Answers{Store: "file:///my disk", TLS: host.ClientTLS{CA: "/ca"}})[0].Content)
	if !strings.HasSuffix(got, "[Service]\nReadWritePaths=\"/my disk\"\nLoadCredential=etcd-ca:/ca\n") {
		t.Errorf("drop-in:\n%s", got)
	}
	for _, a := range []Answers{
		{Store: "/home/me/b"}, {Store: "/tmp"}, {Store: `/a"b`}, {TLS: host.ClientTLS{Key: "/k\nUser=root"}},
	} {
		if _, err := Files(a, nil); fail.ExitCode(err) != fail.Usage {
			t.Errorf("%+v: %v", a, err)
		}
	}
}

// TestNothingIsDeleted applies three sets of answers and undoes them, all within one second.
func TestNothingIsDeleted(t *testing.T) {
	m := Machine{Root: t.TempDir(), Now: time.Now()}
	for _, secret := range []string{"one", "two", "three"} {
		files, err := Files(Answers{
			Store: "s3://b", Keys: config.S3Keys{ID: "id", Secret: secret},
			TLS: host.ClientTLS{CA: "/" + secret}, LinkTLS: true,
		}, nil)
		must(t, err)
		for i := range files {
			files[i].Owner, files[i].Group = strconv.Itoa(os.Getuid()), strconv.Itoa(os.Getgid())
		}
		changes, err := m.Compare(files)
		must(t, err)
		must(t, m.Apply(changes))
		if again, err := m.Compare(files); err != nil || again != nil || m.StoredKeys().Secret != secret {
			t.Fatalf("second run: %v, %v", again, err)
		}
	}
	must(t, m.Apply(m.Undo()))
	if text, _ := m.Config(); text != nil || m.Undo() != nil || m.StoredKeys() != (config.S3Keys{}) {
		t.Error("files are still in use")
	}
	kept, _ := filepath.Glob(m.realPath(credentialsDir + "/" + secretKeyName + "*"))
	var all string
	for _, name := range kept {
		text, _ := os.ReadFile(name)
		if st, err := os.Stat(name); err != nil || st.Mode() != 0o600 {
			t.Errorf("%s is not private: %v", name, err)
		}
		all += string(text)
	}
	if all != "one\ntwo\nthree\n" {
		t.Errorf("kept %q", all)
	}
}

func TestCodeKey(t *testing.T) {
	code := NewJoinCode()
	typed, err := ParseJoinCode(strings.ToLower(strings.ReplaceAll(code.Reveal(), "-", " ")))
	must(t, err)
	if key := code.Signer().Key(); key != typed.Signer().Key() || key == NewJoinCode().Signer().Key() {
		t.Error("the key does not follow from the code")
	}
}

// TestJanitorOfSecondary: the daemon starts with both clusters on a machine without etcd, and only prunes.
func TestJanitorOfSecondary(t *testing.T) {
	text, err := editConfig(nil, Answers{
		Store: "/srv/backups", Cluster: "prod", Janitor: true,
		Secondaries: []Secondary{{Cluster: "prod-etcd-events", Etcd: "etcd-events"}},
	})
	must(t, err)
	path := filepath.Join(t.TempDir(), "steward.yaml")
	must(t, os.WriteFile(path, text, 0o600))
	cfg, err := config.Load(path)
	must(t, err)
	if len(cfg.Clusters) != 2 || !cfg.HasSecondaries() {
		t.Fatalf("want a cluster and its secondary:\n%s", text)
	}
	for _, cl := range cfg.Clusters {
		if !cl.Schedules().Snapshot.IsNever() || !cl.Prune.WithoutIdentity {
			t.Errorf("cluster %s is not only pruned:\n%s", cl.Name, text)
		}
	}
}
