package setup

import (
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"etcd-steward/cmd/internal/config"
	"etcd-steward/integration/lab"
)

func loadConfig(t *testing.T, path string) *config.Config {
	t.Helper()
	cfg, err := config.Resolve(config.Options{
		Path: path, NoEtcd: true, Root: t.TempDir(), LookupEnv: func(string) (string, bool) { return "", false },
	})
	must(t, err)
	return cfg
}

// cardOf returns the card of a configuration's last cluster. FILE in it is a file with a content.
func cardOf(t *testing.T, c Card, text, content string) (string, *config.Config) {
	t.Helper()
	path, file := filepath.Join(t.TempDir(), "steward.yaml"), filepath.Join(t.TempDir(), "file")
	must(t, os.WriteFile(file, []byte(content), 0o600))
	must(t, os.WriteFile(path, []byte(strings.ReplaceAll(text, "FILE", file)), 0o600))
	c.Config = loadConfig(t, path)
	c.Cluster = &c.Config.Clusters[len(c.Config.Clusters)-1]
	script, err := c.Script()
	must(t, err)
	return script, c.Config
}

// TestCard runs a card in a shell, and compares the configuration that it creates with the original.
func TestCard(t *testing.T) {
	ca, key := lab.NewCA(t), NewJoinCode().Signer().Key().String()
	cert, err := os.ReadFile(ca.File)
	must(t, err)
	script, was := cardOf(t, Card{CAKeys: []string{"/pki/ca.key\nexit 1"}}, `# hunter2
store: s3://backups/prod
s3: {endpoint: "https://s3.invalid", region: "1", path_style: false, ca_file: FILE,
  object_lock: {mode: governance, days: 3}}
encryption: {recipients: [`+recipient+`]}
trust: {roster_key: "`+key+`", hosts: [m1 `+key+`], verifiers: [v `+key+`], operators: [o `+key+`]}
log: {level: debug}
clusters:
  - {name: events, endpoints: ["http://a.invalid:1"], retention: {last: 1}}
  - name: prod
    endpoints: ["http://b.invalid:1"]
    snapshot: {schedule: "*/30 * * * *"}
    heal: {enabled: true}
    retention: {hourly: 0, monthly: 120, any_moment: 240h}
    kit: {ca_keys: false, paths: ["/it's $(exit 1), \nEND\n"]}
`, string(cert)+ca.KeyPEM(t))
	if strings.Contains(script, "PRIVATE") || strings.Contains(script, "hunter2") ||
		!strings.Contains(script, "other settings: clusters[0], log\n") {
		t.Errorf("want no secrets, and the names of other settings:\n%s", script)
	}
	dir := filepath.Join(t.TempDir(), "steward")
	paste := func() ([]byte, error) {
		return exec.Command("sh", "-c", strings.ReplaceAll(script, configDir, dir)).CombinedOutput()
	}
	if out, err := paste(); err != nil || len(out) > 0 {
		t.Fatalf("%v: %s\n%s", err, out, script)
	}
	got := loadConfig(t, dir+"/steward.yaml")
	if text, err := os.ReadFile(got.S3.CAFile); err != nil || string(text) != string(cert) {
		t.Errorf("the store's CA: %q, %v", text, err)
	}
	got.S3.CAFile = was.S3.CAFile
	a, b := got.Clusters[0], was.Clusters[1]
	if got.Store != was.Store || got.S3 != was.S3 || !reflect.DeepEqual(got.Trust, was.Trust) ||
		!reflect.DeepEqual(got.Encryption, was.Encryption) || a.Name != b.Name || !a.Heal.Enabled ||
		a.Retention != b.Retention || a.Snapshot.Schedule != b.Snapshot.Schedule ||
		!reflect.DeepEqual(a.Kit, b.Kit) || !a.CAKeysChosen() {
		t.Errorf("the card changes settings:\n%s", script)
	}
	if _, err := paste(); err == nil {
		t.Error("the card replaces a configuration")
	}
}

func TestCardNamesWhatToKeep(t *testing.T) {
	cert, err := os.ReadFile(lab.NewCA(t).File)
	must(t, err)
	const encrypted = "store: s3://backups\nencryption: {recipients: [" + recipient + "]}\n"
	for _, c := range []struct {
		card                       Card
		config, file, want, absent string
	}{
		{Card{}, encrypted, "", "the age identity\n# - S3 keys", "ca_keys"},
		{Card{CAKeys: []string{"/ca.key"}}, encrypted, "", "/ca.key: NOT IN THE BACKUPS", "NO NODE KIT"},
		{Card{}, encrypted, "", "# steward recover --card-file FILE\n", "member replace"},
		{Card{NoKit: true}, "store: /mnt/b\nencryption: {none: true}", "", "NO NODE KIT", "identity"},
		{Card{}, "store: /mnt/b\nencryption: {recipients_file: FILE}", recipient, recipient, "AWS"},
		{Card{}, encrypted + "s3: {ca_file: FILE}", strings.Repeat(string(cert), 4), "be copied to", "BEGIN"},
	} {
		script, _ := cardOf(t, c.card, c.config, c.file)
		if !strings.Contains(script, c.want) || strings.Contains(script, c.absent) {
			t.Errorf("want %q and no %q in:\n%s", c.want, c.absent, script)
		}
	}
}
