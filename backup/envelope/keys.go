package envelope

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"filippo.io/age"
	"filippo.io/age/plugin"
	"filippo.io/age/tag"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/input"
)

// maxRecipients is the most that age decrypts for. It encrypts for any number.
const maxRecipients = 1024

// ParseRecipients parses age public keys of one kind: age1… (X25519), or age1pq1… (hybrid, resistant to
// quantum computers). Hardware keys have age1tag1…, age1tagpq1…, or age1NAME1…, which needs the program
// age-plugin-NAME wherever something is encrypted. SSH keys are not supported.
func ParseRecipients(keys []string) ([]age.Recipient, error) {
	if len(keys) > maxRecipients {
		return nil, fail.New(fail.Usage, fmt.Errorf("%d recipients: age decrypts files with at most %d", len(keys),
			maxRecipients), "remove some of them")
	}
	var out []age.Recipient
	seen := map[string]bool{}
	hybrids := 0
	for i, key := range keys {
		key = strings.TrimSpace(key)
		r, err := parseRecipient(key)
		if err != nil {
			return nil, fail.New(fail.Usage, fmt.Errorf("recipient %d: %w", i+1, err),
				"a recipient is the public key that `age-keygen` prints: age1...")
		}
		if seen[key] {
			return nil, fail.New(fail.Usage, fmt.Errorf("duplicate recipient %s", key), "remove one of them")
		}
		seen[key] = true
		if strings.HasPrefix(key, "age1pq1") || strings.HasPrefix(key, "age1tagpq1") {
			hybrids++
		}
		out = append(out, r)
	}
	if hybrids > 0 && hybrids < len(out) {
		return nil, fail.New(fail.Usage,
			errors.New("post-quantum recipients (age1pq1...) cannot be mixed with classic ones: use one kind"),
			hint.F("`{age-keygen -pq}` makes a post-quantum key, and `{age-keygen -pq=false}` a classic one"))
	}
	return out, nil
}

// parseRecipient repeats only public keys in errors: the user may have pasted a secret.
func parseRecipient(key string) (r age.Recipient, err error) {
	switch {
	case strings.HasPrefix(strings.ToUpper(key), "AGE-SECRET-KEY-"),
		strings.HasPrefix(strings.ToUpper(key), "AGE-PLUGIN-"):
		return nil, errors.New("this is a secret key; replace it if others could read it here")
	case strings.HasPrefix(key, "age1pq1"):
		r, err = age.ParseHybridRecipient(key)
	case strings.HasPrefix(key, "age1tag1"), strings.HasPrefix(key, "age1tagpq1"):
		var tagged taggedRecipient
		tagged.Recipient, err = tag.ParseRecipient(key)
		r = tagged
	case strings.HasPrefix(key, "age1") && strings.Count(key, "1") > 1: // Bech32 data have no 1
		r, err = plugin.NewRecipient(key, pluginUI())
	case strings.HasPrefix(key, "age1"):
		r, err = age.ParseX25519Recipient(key)
	case strings.HasPrefix(key, "ssh-"):
		return nil, errors.New("SSH keys are not supported")
	default:
		return nil, errors.New("not an age public key")
	}
	if err != nil {
		shown := key
		if len(key) > 100 { // a post-quantum key would push the reason off the screen
			shown = key[:40] + "..."
		}
		reason := strings.ReplaceAll(err.Error(), key, shown)
		return nil, fmt.Errorf("%q is not an age public key: %s", shown, reason)
	}
	return r, nil
}

const identityFileMax = input.MaxFile

// LoadIdentities reads an identity file of age-keygen. It refuses (fail.Unsafe) a file that others can read.
// A credential of systemd appears readable by its group, as systemd grants access with an ACL.
func LoadIdentities(path string) ([]age.Identity, error) {
	const advice = hint.PassIdentity
	if input.HoldsKey(path) {
		return nil, fail.New(fail.Usage, fmt.Errorf("read identities: %w", input.ErrKeyAsPath), advice)
	}
	f, err := input.Open(path)
	if err != nil {
		return nil, fail.Hint(fmt.Errorf("read identities: %w", err), advice)
	}
	defer func() { _ = f.Close() }()
	st, err := f.Stat()
	if err != nil {
		return nil, fmt.Errorf("read identities: %w", err)
	}
	others := os.FileMode(0o077)
	if dir := os.Getenv("CREDENTIALS_DIRECTORY"); dir != "" && filepath.Dir(path) == filepath.Clean(dir) {
		others = 0o037
	}
	if input.SecretMode(path, st)&others != 0 {
		return nil, fail.Refused(fmt.Errorf("identity file %s can be read or changed by others (mode %04o)",
			path, st.Mode().Perm()), hint.F("{chmod 600 %s}", path))
	}
	text, err := input.ReadAll(f, identityFileMax)
	if err != nil {
		return nil, fail.Hint(fmt.Errorf("read identities: %w", err), advice)
	}
	ids, err := parseIdentities(text)
	if err != nil {
		return nil, fail.Hint(fmt.Errorf("identity file %s: %w", path, err),
			"an identity file of age-keygen has lines AGE-SECRET-KEY-... and comments")
	}
	return ids, nil
}

// ParseIdentities parses secret keys as an identity file has them.
func ParseIdentities(text string) ([]age.Identity, error) {
	ids, err := parseIdentities([]byte(text))
	if err != nil {
		return nil, fail.New(fail.Usage, err, "a secret key is one line: AGE-SECRET-KEY-...")
	}
	return ids, nil
}

// parseIdentities parses line by line, so that no error of age can repeat a secret.
func parseIdentities(text []byte) ([]age.Identity, error) {
	switch {
	case len(text) > identityFileMax:
		return nil, fmt.Errorf("more than %d bytes", identityFileMax)
	case bytes.HasPrefix(text, []byte("age-encryption.org/")) ||
		bytes.HasPrefix(text, []byte("-----BEGIN AGE")):
		return nil,
			errors.New("it is encrypted; decrypt it first, for example: --identity <(age -d FILE)")
	}
	var ids []age.Identity
	for i, line := range strings.Split(string(input.Text(text)), "\n") {
		line = strings.TrimSpace(line)
		// age-keygen prints the public key on standard error, which a copy from the terminal includes.
		if line == "" || line[0] == '#' || strings.HasPrefix(line, "Public key: age1") {
			continue
		}
		var id age.Identity
		var err error
		switch {
		case strings.HasPrefix(line, "age1"):
			return nil, fmt.Errorf("line %d is not an age secret key, but a public one", i+1)
		case strings.HasPrefix(line, "-----BEGIN"), strings.HasPrefix(line, "ssh-"):
			return nil, fmt.Errorf("line %d is not an age secret key: SSH and TLS keys are not supported", i+1)
		case strings.HasPrefix(line, "AGE-SECRET-KEY-PQ-1"):
			id, err = age.ParseHybridIdentity(line)
		case strings.HasPrefix(line, "AGE-PLUGIN-"):
			id, err = parsePluginIdentity(line)
		default:
			id, err = age.ParseX25519Identity(line)
		}
		if err != nil && strings.Contains(strings.ToUpper(line), "AGE-SECRET-KEY-") {
			return nil, fmt.Errorf("line %d is not an age secret key: it is truncated or mistyped, or has other text", i+1)
		}
		if err != nil {
			return nil, fmt.Errorf("line %d is not an age secret key", i+1)
		}
		ids = append(ids, id)
	}
	if len(ids) == 0 {
		return nil, errors.New("it has no secret key")
	}
	return ids, nil
}

// pluginUI asks for a PIN on the controlling terminal, and shows a plugin's messages on standard error.
func pluginUI() *plugin.ClientUI { return plugin.NewTerminalUI(notePlugin, notePlugin) }

func notePlugin(format string, a ...any) { _, _ = fmt.Fprintf(os.Stderr, "age: "+format+"\n", a...) }

// pluginIdentity is an identity that a program age-plugin-NAME in PATH holds, usually in a hardware key.
type pluginIdentity struct {
	mu       sync.Mutex // a hardware key and a terminal serve one request at a time
	identity *plugin.Identity
	reported string
}

// parsePluginIdentity returns an identity that asks its plugin only once for each object.
func parsePluginIdentity(line string) (age.Identity, error) {
	id, err := plugin.NewIdentity(line, pluginUI())
	if err != nil {
		return nil, err
	}
	return CollectFileKeys([]age.Identity{&pluginIdentity{identity: id}}), nil
}

// Unwrap implements age.Identity. Every failure counts as a wrong identity: callers take other errors for
// damage, and a missing plugin or a wrong PIN must not condemn a backup.
func (p *pluginIdentity) Unwrap(stanzas []*age.Stanza) ([]byte, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	key, err := p.identity.Unwrap(stanzas)
	if err == nil || errors.Is(err, age.ErrIncorrectIdentity) {
		return key, err
	}
	if p.reported != err.Error() {
		p.reported = err.Error()
		notePlugin("%q", p.reported) // it can repeat bytes from the store
	}
	return nil, fmt.Errorf("%w: age-plugin-%s failed", age.ErrIncorrectIdentity, p.identity.Name())
}
