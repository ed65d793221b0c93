package config

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"

	"filippo.io/age"

	"etcd-steward/backup/trust"
	"etcd-steward/internal/input"
)

// Trust lists trusted signers. A pin is a name and a public key, as `steward config show` prints it. The
// roster of the join code, in the store, lists further hosts.
type Trust struct {
	// Pins of the machines that take backups.
	Hosts []string `yaml:"hosts"`
	// Pins of the machines whose verifications count.
	Verifiers []string `yaml:"verifiers"`
	// Pins of the people who sign the store's list of signers.
	Operators []string `yaml:"operators"`
	// The public key of the join code.
	RosterKey string `yaml:"roster_key"`
	// This machine's signing key. Default: `signing-key` in the state directory.
	KeyFile string `yaml:"key_file"`
	// An operator's signing key. Default: `~/.config/steward/operator-key`.
	OperatorKeyFile string `yaml:"operator_key_file"`
}

const keyName = "signing-key"

// defaultKeyFile returns the path of the signing key: in systemd's StateDirectory=, or in the user's state
// directory on a machine without the daemon.
func (c *Config) defaultKeyFile() string {
	if dir := c.serviceDir("STATE_DIRECTORY"); dir != "" {
		return filepath.Join(dir, keyName)
	}
	if file := c.UserKeyFile(); file != "" && !usesStateDir(stateDir, file) {
		return file
	}
	return filepath.Join(stateDir, keyName)
}

// usesStateDir reports whether this is root or the daemon's user, on a machine with the daemon. systemd
// before 240 does not name the directory. A user who already has a key of their own keeps it. So does root
// while the directory is its own and has no key: its daemon creates that directory for the spool.
func usesStateDir(dir, ownKey string) bool {
	st, err := os.Stat(dir)
	if err != nil || !st.IsDir() {
		return false
	}
	if owner, ok := st.Sys().(*syscall.Stat_t); !ok || int(owner.Uid) != os.Geteuid() {
		return os.Geteuid() == 0
	}
	if _, err := os.Lstat(ownKey); err != nil {
		return true
	}
	_, err = os.Lstat(filepath.Join(dir, keyName))
	return os.Geteuid() == 0 && err == nil
}

// UserKeyFile returns the path of the signing key that this user has on a machine without the daemon.
func (c *Config) UserKeyFile() string { return c.userFile("XDG_STATE_HOME", ".local/state", keyName) }

type pinLine struct {
	field, line string
	role        trust.Role
}

func (t *Trust) pins() (all []pinLine) {
	for _, f := range []struct {
		field string
		lines []string
		role  trust.Role
	}{
		{"trust.hosts", t.Hosts, trust.Host},
		{"trust.verifiers", t.Verifiers, trust.Verifier},
		{"trust.operators", t.Operators, trust.Operator},
	} {
		for _, line := range f.lines {
			all = append(all, pinLine{f.field, line, f.role})
		}
	}
	return all
}

// TrustPolicy returns the configured policy with additional pins. This machine's key is created with its
// first signature.
func (c *Config) TrustPolicy(more ...trust.Pin) (*trust.Policy, error) {
	path, ring := c.Trust.KeyFile, &trust.Ring{}
	host, err := os.Hostname()
	if err != nil {
		return nil, fmt.Errorf("get the host name: %w", err)
	}
	own, err := trust.LoadSigner(path)
	switch {
	case err == nil:
		ring.AddOwn(trust.Pin{Host: host, Key: own.Key()})
	// reading needs no key
	case !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, fs.ErrPermission):
		return nil, fmt.Errorf("%s: trust.key_file: %w", c.origin("trust.key_file"), err)
	}
	// an error is reported when the key is needed to sign
	if operator, err := trust.LoadSigner(c.Trust.OperatorKeyFile); err == nil {
		ring.AddOwnOperator(trust.Pin{Host: "operator", Key: operator.Key()})
	}
	var mu sync.Mutex
	var made *trust.Signer // errors are not cached: the disk may have space later
	p := &trust.Policy{Ring: ring, StateDir: filepath.Dir(path), Signer: func() (*trust.Signer, error) {
		mu.Lock()
		defer mu.Unlock()
		if made != nil {
			return made, nil
		}
		s, err := trust.LoadOrCreateSigner(path)
		if err == nil {
			ring.AddOwn(trust.Pin{Host: host, Key: s.Key()})
			made = s
		}
		return s, err
	}}
	for _, f := range c.Trust.pins() {
		pin, err := trust.ParsePin(f.line)
		if err != nil {
			return nil, err // unreachable after check
		}
		p.Ring.Add(pin, f.role)
	}
	p.RosterKey, _ = trust.ParseKey(c.Trust.RosterKey) // zero if unset; check rejects an invalid one
	if c.HasSecondaries() {
		p.RosterCluster = c.Clusters[0].Name
	}
	p.FirstStore = c.Stores().firstOfCopy()
	for _, pin := range more {
		p.Ring.AddMore(pin)
	}
	return p, nil
}

// PublicKey returns the line that pins this machine's key on other machines; empty if it has none.
func (c *Config) PublicKey() (string, error) {
	own, err := trust.LoadSigner(c.Trust.KeyFile)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	host, err := os.Hostname()
	return trust.Pin{Host: host, Key: own.Key()}.String(), err
}

// The public keys that steward.yaml.example had until 0.4.0. Their private keys are not the user's, and some
// are published as test vectors.
const exampleRecipient = "age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p"

var exampleSigners = []string{
	"11qYAYKxCrfVS/7TyWQHOg7hcvPapiMlrwIaaPcHURo", "PUAXw+hDiVqStwqnTRt+vJyYLM8uxJaMwM1V8Sr0Zgw",
	"/FHNjmIYoaONpH7QAjDwWAgW7RO6MwOsXeuRFUiQgCU", "wq1vLsGzHUuNIFsZLB4SaPlDBnVFtOaIaXDcsZXCCvw",
	"7Bcrk61eVjv0kyxw4SRQNMNUZ+8u/U1k6/gZaDRn4r8",
}

// ExampleKeys returns the fields that have a key of an earlier release's example.
func ExampleKeys(c *Config) (fields []string) {
	isExample := func(r age.Recipient) bool { return fmt.Sprint(r) == exampleRecipient }
	listed := *c
	listed.Encryption.RecipientsFile = ""
	own, _ := listed.effectiveRecipients()
	var all []age.Recipient
	if !input.IsPipe(c.Encryption.RecipientsFile) { // which can be read only once
		all, _ = c.effectiveRecipients() // a backup reports an unreadable file
	}
	switch {
	case slices.ContainsFunc(own, isExample):
		fields = append(fields, "encryption.recipients")
	case slices.ContainsFunc(all, isExample):
		fields = append(fields, "encryption.recipients_file")
	}
	for _, pin := range append(c.Trust.pins(), pinLine{field: "trust.roster_key", line: c.Trust.RosterKey}) {
		isPinned := func(key string) bool { return strings.Contains(pin.line, key) }
		if slices.ContainsFunc(exampleSigners, isPinned) {
			fields = append(fields, pin.field)
		}
	}
	return slices.Compact(fields)
}
