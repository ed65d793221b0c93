package cluster

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"filippo.io/age"

	"etcd-steward/backup/envelope"
	"etcd-steward/internal/atomicfile"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/rootdir"
)

const (
	maxPlain = 64 << 20
	// maxStored is what a plan can share, less room for more recipients: 20,000 objects with links, 60,000
	// without.
	maxStored    = 2<<20 - 32<<10
	identityLeaf = "one-time-identity"
)

var (
	// ErrHandoverTooLarge is returned for more keys and links than a plan can share.
	ErrHandoverTooLarge = errors.New("too many objects for one plan")
	// ErrNotRecipient is returned on a machine that joined after the keys were shared, or lost its state.
	ErrNotRecipient = errors.New("the keys of the backup were not shared with this machine")
)

// handoverSecret is the plan's secret.
type handoverSecret struct {
	Keys  []byte            `json:"keys,omitempty"`  // an age file of envelope.FileKeys
	Links map[string]string `json:"links,omitempty"` // by key in the store
}

func (s handoverSecret) encode() ([]byte, error) {
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	err := errors.Join(json.NewEncoder(w).Encode(s), w.Close())
	return b.Bytes(), err
}

// HandoverMachine is one machine of a plan.
type HandoverMachine struct {
	Runner *plan.Runner
	Plan   *plan.Plan
}

// Offer sets the secret with which the runner opens the plan. Only this machine can read the keys in it.
func (m HandoverMachine) Offer(keys *envelope.FileKeys, links map[string]string) error {
	box, err := m.encryptKeys(keys.Bytes(), nil)
	if err != nil {
		return err
	}
	m.Runner.Secret, err = handoverSecret{box, links}.encode()
	if err == nil && len(m.Runner.Secret) > maxStored {
		err = ErrHandoverTooLarge
	}
	return err
}

// Recipient returns this machine's one-time recipient. Its identity is on disk until Forget.
func (m HandoverMachine) Recipient() (string, error) {
	id, err := m.oneTimeIdentity()
	if err != nil {
		return "", err
	}
	return id.Recipient().String(), nil
}

// ShareWith encrypts the keys to the recipients of other machines. The caller has authenticated them.
func (m HandoverMachine) ShareWith(ctx context.Context, recipients []string) error {
	s, keys, err := m.decryptKeys(ctx)
	if errors.Is(err, ErrNotRecipient) || err == nil && keys == nil {
		return nil // the others ask for the identity if they need one
	}
	if err != nil {
		return err
	}
	if s.Keys, err = m.encryptKeys(keys, recipients); err != nil {
		return err
	}
	text, err := s.encode()
	if err != nil {
		return err
	}
	return m.Runner.Share(ctx, m.Plan, text)
}

// Links returns the links to the objects by their keys in the store.
func (m HandoverMachine) Links(ctx context.Context) (map[string]string, error) {
	s, err := m.readSecret(ctx)
	return s.Links, err
}

// FileKeys returns the keys of the encrypted objects, or [ErrNotRecipient].
func (m HandoverMachine) FileKeys(ctx context.Context) (*envelope.FileKeys, error) {
	_, keys, err := m.decryptKeys(ctx)
	if err != nil {
		return nil, err
	}
	return envelope.ParseFileKeys(keys)
}

// HasOneTimeIdentity reports whether the directory of a plan still has a one-time identity.
func HasOneTimeIdentity(planDir string) bool {
	_, err := os.Lstat(filepath.Join(planDir, identityLeaf))
	return err == nil
}

// Forget removes this machine's one-time identity.
func (m HandoverMachine) Forget() error {
	dir, err := m.Runner.Local().PlanDir(m.Plan)
	if err != nil {
		return err
	}
	if err := os.Remove(filepath.Join(dir, identityLeaf)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return atomicfile.SyncDir(dir)
}

func (m HandoverMachine) oneTimeIdentity() (*age.X25519Identity, error) {
	dir, err := m.Runner.Local().PlanDir(m.Plan)
	if err != nil {
		return nil, err
	}
	file := filepath.Join(dir, identityLeaf)
	if text, err := rootdir.ReadFile(file, 1<<10); err == nil {
		return age.ParseX25519Identity(string(text))
	} else if !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	id, err := age.GenerateX25519Identity()
	if err != nil {
		return nil, err
	}
	return id, atomicfile.Write(file, []byte(id.String()), 0o600)
}

func (m HandoverMachine) readSecret(ctx context.Context) (s handoverSecret, err error) {
	text, err := m.Runner.Shared(ctx, m.Plan)
	if err != nil || len(text) == 0 {
		return s, err
	}
	r, err := gzip.NewReader(bytes.NewReader(text))
	if err == nil {
		err = json.NewDecoder(io.LimitReader(r, maxPlain)).Decode(&s)
	}
	if err != nil {
		return s, fmt.Errorf("read the plan's secret: %w", err)
	}
	return s, nil
}

// encryptKeys encrypts keys to this machine and to others; nil for no keys.
func (m HandoverMachine) encryptKeys(keys []byte, others []string) ([]byte, error) {
	if len(keys) == 0 {
		return nil, nil
	}
	id, err := m.oneTimeIdentity()
	if err != nil {
		return nil, err
	}
	to := []age.Recipient{id.Recipient()}
	for _, text := range others {
		r, err := age.ParseX25519Recipient(text)
		if err != nil {
			return nil, fmt.Errorf("one-time recipient: %w", err)
		}
		to = append(to, r)
	}
	var box bytes.Buffer
	w, err := age.Encrypt(&box, to...)
	if err != nil {
		return nil, err
	}
	_, err = w.Write(keys)
	err = errors.Join(err, w.Close())
	return box.Bytes(), err
}

func (m HandoverMachine) decryptKeys(ctx context.Context) (s handoverSecret, keys []byte, err error) {
	if s, err = m.readSecret(ctx); err != nil || s.Keys == nil {
		return s, nil, err
	}
	id, err := m.oneTimeIdentity()
	if err != nil {
		return s, nil, err
	}
	r, err := age.Decrypt(bytes.NewReader(s.Keys), id)
	if none := new(age.NoIdentityMatchError); errors.As(err, &none) {
		return s, nil, ErrNotRecipient
	} else if err != nil {
		return s, nil, fmt.Errorf("decrypt the keys of the backup: %w", err)
	}
	keys, err = io.ReadAll(r)
	return s, keys, err
}

// These actions run on machines that may have no etcd yet. A rollback keeps the kit, whose etcd stays held.

func (s *Site) announceRecipient(_ context.Context, t *plan.Task) error {
	recipient, err := s.Keys.Recipient()
	t.Output = recipient
	return err
}

func (s *Site) shareKits(ctx context.Context, t *plan.Task) error {
	var recipients []string
	for _, name := range t.Step.After {
		var one string
		if known, err := t.Result(name, &one); err != nil {
			return err
		} else if known { // else the plan continues without that machine
			recipients = append(recipients, one)
		}
	}
	return s.Keys.ShareWith(ctx, recipients)
}

func (s *Site) installKit(ctx context.Context, t *plan.Task) error {
	b, err := BasisOf(t.Plan)
	if _, offered := b.Kits[t.Step.Party]; err != nil || !offered {
		return err
	}
	return s.InstallKit(ctx, b.Kits[t.Step.Party])
}
