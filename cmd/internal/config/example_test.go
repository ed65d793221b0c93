package config

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

const example = "../../../systemd/steward.yaml.example"

// optional are the fields that the example shows commented out, since they contradict others.
var optional = []string{
	"  # profile: backups", "      # server_name: etcd.example.org", "  # none: false",
	"      # dir: /var/lib/steward/standby", "      # host: m1",
}

// filledExample returns the example with keys in place of its placeholders.
func filledExample(t *testing.T) []byte {
	t.Helper()
	text, err := os.ReadFile(example)
	if err != nil {
		t.Fatal(err)
	}
	key := "ed25519:" + strings.Repeat("B", 42) + "A="
	return []byte(strings.NewReplacer("age1YOUR_PUBLIC_KEY", recipient, "ed25519:PUBLIC_KEY", key).
		Replace(string(text)))
}

// TestExampleHasNoKey: a line that a reader leaves unchanged must not let a stranger decrypt or sign.
func TestExampleHasNoKey(t *testing.T) {
	text, err := os.ReadFile(example)
	if err != nil {
		t.Fatal(err)
	}
	if key := regexp.MustCompile(`age1\w{50,}|ed25519:\S{43}`).Find(text); key != nil {
		t.Errorf("the example has the key %s", key)
	}
	_, err = resolve(t, string(text), Options{})
	for _, field := range []string{
		"encryption.recipients", "trust.hosts", "trust.verifiers", "trust.operators", "trust.roster_key",
	} {
		if err == nil || !strings.Contains(err.Error(), field+": ") {
			t.Errorf("%s is accepted: %v", field, err)
		}
	}
}

// TestExample: with keys, the installed example is accepted, names every field, and tells the truth about the
// defaults.
func TestExample(t *testing.T) {
	text := filledExample(t)
	for _, line := range optional {
		if !strings.Contains(string(text), line+"\n") {
			t.Errorf("the example does not show %q", line)
		}
	}
	c, err := resolve(t, string(text), Options{})
	if err != nil {
		t.Fatal(err)
	}
	bare, err := resolve(t, small, Options{})
	if err != nil {
		t.Fatal(err)
	}
	var absent []string
	for _, s := range c.Effective() {
		if s.From == "default" {
			absent = append(absent, s.Field)
			continue
		}
		if want, ok := defaults[anyCluster(s.Field)]; ok && s.Value != want &&
			s.Field != "clusters[0].verify.deep" && s.Field != "clusters[0].snapshot.compact" {
			t.Errorf("%s is %q in the example, and %q by default", s.Field, s.Value, want)
		}
	}
	want := []string{
		"s3.profile", "azure.account", "azure.endpoint", "azure.key_file", "azure.sas_token_file", "azure.identity",
		"azure.client_id", "encryption.none", "clusters[0].secondary", "clusters[0].tls.server_name",
		"clusters[0].prune.host",
		"clusters[0].standby.dir",
	}
	if diff := cmp.Diff(want, absent); diff != "" {
		t.Errorf("fields that the example leaves out (-want +got):\n%s", diff)
	}
	for _, name := range credentialNames {
		if !strings.Contains(string(text), name) {
			t.Errorf("the example does not name the credential %s", name)
		}
	}
	if c.Clusters[0].StandbyDir() != "" {
		t.Error("the example has a standby, with which a master's daemon refuses to start")
	}
	if bare.Clusters[0].Snapshot.Spool != c.Clusters[0].Snapshot.Spool {
		t.Error("the example's spool is not the default one")
	}
}

// TestExampleCopy: the commented copy is right as well, and shows the defaults.
func TestExampleCopy(t *testing.T) {
	text := filledExample(t)
	block := regexp.MustCompile(`(?m)^# copies:\n(#.*\n)+`).Find(text)
	c, err := resolve(t, small+regexp.MustCompile(`(?m)^# `).ReplaceAllString(string(block), ""), Options{})
	if err != nil || len(c.Copies) != 1 {
		t.Fatalf("%+v, %v", c, err)
	}
	if cp := c.Copies[0]; cp.Name != defaultCopy || cp.Schedule != defaults["copies[].schedule"] ||
		cp.Prune != defaults["copies[].prune"] {
		t.Errorf("got %+v", cp)
	}
}

// TestExampleSecondCluster: the commented second cluster is right as well.
func TestExampleSecondCluster(t *testing.T) {
	text := filledExample(t)
	full := strings.ReplaceAll(string(text), "\n#  - name: events", "\n  - name: events")
	full = strings.ReplaceAll(full, "\n#    ", "\n    ")
	c, err := resolve(t, full, Options{})
	if err != nil {
		t.Fatal(err)
	}
	if len(c.Clusters) != 2 || c.Clusters[1].Name != "events" || c.Clusters[1].Snapshot.Schedule != "@daily" {
		t.Errorf("got %+v", c.Clusters)
	}
}

func TestExampleKeys(t *testing.T) {
	file := write(t, "# kept\n"+exampleRecipient+"\n")
	for text, want := range map[string]string{
		"encryption: {none: true}":                                                     "",
		"encryption: {recipients_file: " + file + "}":                                  "encryption.recipients_file",
		"encryption: {recipients_file: /none, recipients: [" + exampleRecipient + "]}": "encryption.recipients",
		"trust: {hosts: [a ed25519:" + exampleSigners[0] + "=, b ed25519:" + exampleSigners[1] +
			"=], roster_key: 'ed25519:" + exampleSigners[4] + "='}": "trust.hosts trust.roster_key",
	} {
		c, err := resolve(t, text, Options{})
		if err != nil {
			t.Fatal(err)
		}
		if got := strings.Join(ExampleKeys(c), " "); got != want {
			t.Errorf("%s: got %q, want %q", text, got, want)
		}
	}
}
