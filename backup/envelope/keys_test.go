package envelope

import (
	"bytes"
	"crypto/hpke"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"filippo.io/age"
	"filippo.io/age/plugin"
	"golang.org/x/text/encoding/unicode"

	"etcd-steward/integration/lab"
	"etcd-steward/internal/fail"
)

func TestParseRecipients(t *testing.T) {
	x, y, pq := classic(t), classic(t), hybrid(t)
	for name, c := range map[string]struct {
		keys []string
		want string // part of the error; "" means success
	}{
		"none":       {nil, ""},
		"one":        {[]string{x.Recipient().String()}, ""},
		"two":        {[]string{x.Recipient().String(), " " + y.Recipient().String() + "\n"}, ""},
		"hybrid":     {[]string{pq.Recipient().String()}, ""},
		"twice":      {[]string{x.Recipient().String(), x.Recipient().String()}, "duplicate recipient"},
		"both kinds": {[]string{x.Recipient().String(), pq.Recipient().String()}, "quantum"},
		"typo": {
			[]string{x.Recipient().String()[:20] + "z" + x.Recipient().String()[21:] + "q"},
			"not an age public key",
		},
		"cut off":      {[]string{pq.Recipient().String()[:1023]}, `..." is not an age public key: `},
		"empty":        {[]string{""}, "not an age public key"},
		"SSH":          {[]string{"ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIL"}, "SSH keys are not supported"},
		"a secret key": {[]string{x.String()}, "secret key"},
		"a PQ secret":  {[]string{strings.ToLower(pq.String())}, "secret key"},
	} {
		t.Run(name, func(t *testing.T) {
			got, err := ParseRecipients(c.keys)
			if c.want == "" {
				if err != nil || len(got) != len(c.keys) {
					t.Fatalf("%d recipients, %v; want %d", len(got), err, len(c.keys))
				}
				return
			}
			if err == nil || !strings.Contains(err.Error(), c.want) || fail.ExitCode(err) != fail.Usage ||
				fail.AdviceOf(err).IsZero() {
				t.Fatalf("%v (code %d, hint %q), want %q", err, fail.ExitCode(err), fail.AdviceOf(err).String(), c.want)
			}
			noSecret(t, err, x.String(), pq.String())
		})
	}
}

// noSecret checks that neither the error nor its hint has a part of a secret key.
func noSecret(t *testing.T, err error, secrets ...string) {
	t.Helper()
	text := strings.ToUpper(err.Error() + fail.AdviceOf(err).String())
	for _, s := range secrets {
		for at := len("AGE-SECRET-KEY-PQ-1"); at+8 < len(s); at += 4 {
			if strings.Contains(text, s[at:at+8]) {
				t.Fatalf("the error shows a secret: %v", err)
			}
		}
	}
}

func TestLoadIdentities(t *testing.T) {
	x, pq := classic(t), hybrid(t)
	file := func(t *testing.T, text string, mode os.FileMode) string {
		path := filepath.Join(t.TempDir(), "identity")
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.Chmod(path, mode); err != nil {
			t.Fatal(err)
		}
		return path
	}
	good := "# created: today\n# public key: " + x.Recipient().String() + "\n" + x.String() + "\n\n" +
		pq.String() + "\n"
	for _, mode := range []os.FileMode{0o600, 0o400} {
		ids, err := LoadIdentities(file(t, good, mode))
		if err != nil || len(ids) != 2 {
			t.Fatalf("mode %o: %d identities, %v", mode, len(ids), err)
		}
	}
	for _, mode := range []os.FileMode{0o640, 0o604, 0o620, 0o644, 0o777} {
		path := file(t, good, mode)
		_, err := LoadIdentities(path)
		if fail.ExitCode(err) != fail.Unsafe || fail.AdviceOf(err).String() != "chmod 600 "+path {
			t.Errorf("mode %o: %v (code %d, hint %q), want it refused", mode, err, fail.ExitCode(err),
				fail.AdviceOf(err).String())
		}
	}
	for name, text := range map[string]string{
		"empty": "", "comments": "# nothing\n", "a public key": x.Recipient().String() + "\n",
		"broken":        x.String()[:40] + "\n",
		"broken second": good + "AGE-SECRET-KEY-1" + x.String()[30:] + "\n",
		"encrypted":     "age-encryption.org/v1\n-> scrypt", "long": strings.Repeat("#", identityFileMax+1),
	} {
		_, err := LoadIdentities(file(t, text, 0o600))
		if err == nil || fail.AdviceOf(err).IsZero() {
			t.Errorf("%s: %v (hint %q), want an error with a hint", name, err, fail.AdviceOf(err).String())
			continue
		}
		noSecret(t, err, x.String(), pq.String())
	}
	if _, err := LoadIdentities(filepath.Join(t.TempDir(), "none")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("no file: %v, want %v", err, os.ErrNotExist)
	}
}

// systemd's LoadCredential gives access through an ACL, whose mask shows as the group's right.
func TestLoadIdentitiesCredential(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "identity")
	if err := os.WriteFile(path, []byte(classic(t).String()), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("CREDENTIALS_DIRECTORY", dir)
	for mode, ok := range map[os.FileMode]bool{0o440: true, 0o400: true, 0o444: false, 0o460: false} {
		if err := os.Chmod(path, mode); err != nil {
			t.Fatal(err)
		}
		if _, err := LoadIdentities(path); (err == nil) != ok {
			t.Errorf("mode %o: %v", mode, err)
		}
	}
}

// A missing or wrong identity says which public keys could read the object, and is not damage.
func TestNoIdentity(t *testing.T) {
	x, y, pq := classic(t), classic(t), hybrid(t)
	stored, s := sealWith(t, mixed(2, 3*smallBlock), Options{Recipients: []age.Recipient{x.Recipient()}},
		smallBlock)
	for name, ids := range map[string][]age.Identity{"none": nil, "another": {y}, "others": {y, pq}} {
		err := Decode(t.Context(), s.Object("k"), s.ContentSize, fetchFrom(stored), nil,
			DecodeOptions{Identities: ids})
		if !errors.Is(err, ErrNoIdentity) || errors.Is(err, ErrDamaged) ||
			!strings.Contains(err.Error(), x.Recipient().String()) || fail.AdviceOf(err).IsZero() {
			t.Errorf("%s: %v (hint %q)", name, err, fail.AdviceOf(err).String())
		}
		if ids != nil && !strings.Contains(err.Error(), "none of the identities given matches") {
			t.Errorf("%s: %v does not say that none matches", name, err)
		}
		noSecret(t, err, x.String(), y.String(), pq.String())
	}
}

func TestIdentitiesAsSaved(t *testing.T) {
	x := classic(t)
	key := x.String()
	wide, _ := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(key + "\r\n")
	for i, text := range []string{
		"\ufeff" + key, wide, "# created\r" + key, "Public key: " + x.Recipient().String() + "\n" + key,
	} {
		if ids, err := ParseIdentities(text); err != nil || ids[0].(*age.X25519Identity).String() != key {
			t.Errorf("form %d: %v", i, err)
		}
	}
	_, err := LoadIdentities(key)
	if fail.ExitCode(err) != fail.Usage {
		t.Fatalf("a key for its file: %v", err)
	}
	noSecret(t, err, key)
}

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
	secret, err := hpke.MLKEM768P256().DeriveKeyPair([]byte("age-plugin-tagtest")) // and this its hybrid one
	if err != nil {
		t.Fatal(err)
	}
	taggedHybrid := plugin.EncodeRecipient("tagpq", secret.PublicKey().Bytes())
	// A plugin from before age 1.4 knows only these stanzas.
	for _, c := range []struct{ name, program, recipient, key, stanza string }{
		{"token", self, onToken, native.String(), ""},
		{"tagtest", lab.Tool(t, "age-plugin-tagtest"), tagged, "", "p256tag "},
		{"tagtest", lab.Tool(t, "age-plugin-tagtest"), taggedHybrid, "", "mlkem768p256tag "},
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
		if !bytes.Contains(stored, []byte("\n-> "+c.stanza)) {
			t.Errorf("got %.60q, want the stanza %q", stored, c.stanza)
		}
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
