package envelope

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"filippo.io/age"
	"filippo.io/age/plugin"

	"etcd-steward/integration/lab"
)

// Under this name the test program is a plugin whose recipients and identities contain native keys.
const tokenPlugin = "age-plugin-token"

func init() {
	if filepath.Base(os.Args[0]) != tokenPlugin {
		return
	}
	p, err := plugin.New("token")
	if err != nil {
		panic(err)
	}
	p.HandleRecipient(func(b []byte) (age.Recipient, error) { return age.ParseX25519Recipient(string(b)) })
	p.HandleIdentity(func(b []byte) (age.Identity, error) { return age.ParseX25519Identity(string(b)) })
	os.Exit(p.Main())
}

// TestPlugins checks recipients that need their plugin, and tagged ones, for which only the reader needs it.
// A plugin that is missing or fails does not make an object damaged.
func TestPlugins(t *testing.T) {
	native, content := classic(t), mixed(1, 1000)
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	// This is the fixed key of age's own test plugin.
	const tagged = "age1tag1qwe0kafsjrar4txm6heqnhpfuggzr0gvznz7fvygxrlq90u5mq2pysxtw6h"
	onToken := plugin.EncodeRecipient("token", []byte(native.Recipient().String()))
	for _, c := range []struct{ name, program, recipient, key string }{
		{"token", self, onToken, native.String()},
		{"tagtest", lab.Tool(t, "age-plugin-tagtest"), tagged, ""},
	} {
		dir := t.TempDir()
		t.Setenv("PATH", dir)
		if err := os.Symlink(c.program, filepath.Join(dir, "age-plugin-"+c.name)); err != nil {
			t.Fatal(err)
		}
		to, err := ParseRecipients([]string{c.recipient})
		if err != nil {
			t.Fatal(err)
		}
		stored, s := sealWith(t, content, Options{Recipients: to}, smallBlock)
		decode := func(key string) error {
			ids, err := ParseIdentities(plugin.EncodeIdentity(c.name, []byte(key)))
			if err != nil {
				t.Fatal(err)
			}
			dst := &memory{b: make([]byte, len(content))}
			err = Decode(t.Context(), s.Object("k"), s.ContentSize, fetchFrom(stored), dst,
				DecodeOptions{Identities: ids})
			if err == nil && !bytes.Equal(dst.b, content) {
				t.Errorf("%s: the content has changed", c.name)
			}
			return err
		}
		if err := decode(c.key); err != nil || s.Recipients[0] != c.recipient {
			t.Errorf("%s: %v; the manifest has %q", c.name, err, s.Recipients)
		}
		failing := decode("a key that the plugin rejects")
		t.Setenv("PATH", t.TempDir())
		for _, err := range []error{failing, decode(c.key)} {
			if !errors.Is(err, ErrNoIdentity) || errors.Is(err, ErrDamaged) {
				t.Errorf("%s: got %v, want %v", c.name, err, ErrNoIdentity)
			}
		}
	}
}
