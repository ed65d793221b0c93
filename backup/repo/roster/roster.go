// Package roster keeps the document through which masters join a repository: the settings that they share,
// and their public keys. It is signed with a key that is derived from the join code. Masters keep only the
// public half, so neither the store nor a compromised master can change the roster.
package roster

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"etcd-steward/backup/repo/envelope"
	"etcd-steward/backup/repo/sealed"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
	"etcd-steward/internal/atomicfile"
	"etcd-steward/internal/rootdir"
)

const (
	objectKey = "coordination/roster.json"
	kind      = "roster"
	format    = 1
	maxHosts  = 256
)

var (
	// ErrMissing is returned if the repository has no roster.
	ErrMissing = errors.New("no master has run `steward setup` for this store and cluster")
	// ErrForeign is returned for a roster that is signed with another key than that of the join code.
	ErrForeign = errors.New("the roster in the store is not signed for this join code")
	// ErrUnusable is returned for a roster that no join code has signed, or that the store refuses to return.
	ErrUnusable = errors.New("the roster in the store (" + objectKey + ") is damaged or unreadable")
)

// Settings are the same on all masters. Without recipients, backups are not encrypted.
type Settings struct {
	Recipients []string `json:"recipients,omitempty"`
	LockMode   string   `json:"lock_mode,omitempty"`
	LockDays   int      `json:"lock_days,omitempty"`
}

// Equal reports whether both have the same values.
func (s Settings) Equal(o Settings) bool {
	return slices.Equal(s.Recipients, o.Recipients) && s.LockMode == o.LockMode && s.LockDays == o.LockDays
}

// A Roster lists the masters of a repository. Hosts are only added, so a longer roster is a newer one.
type Roster struct {
	Settings Settings    `json:"settings"`
	Hosts    []trust.Pin `json:"hosts"`
}

// Has reports whether a key is listed.
func (r *Roster) Has(k trust.Key) bool {
	return slices.ContainsFunc(r.Hosts, func(p trust.Pin) bool { return p.Key == k })
}

// Add lists the hosts whose keys are not listed yet.
func (r *Roster) Add(hosts ...trust.Pin) {
	for _, p := range hosts {
		if !r.Has(p.Key) {
			r.Hosts = append(r.Hosts, p)
		}
	}
}

func (r *Roster) validate() error {
	if len(r.Hosts) > maxHosts {
		return fmt.Errorf("roster has %d hosts (limit %d)", len(r.Hosts), maxHosts)
	}
	for _, p := range r.Hosts {
		if err := trust.ValidateHost(p.Host); err != nil {
			return err
		}
	}
	_, err := envelope.ParseRecipients(r.Settings.Recipients)
	return err
}

// verify returns the roster in a document, if key has signed it for this cluster.
func verify(ctx context.Context, d *sealed.Documents, key trust.Key, doc []byte) (*Roster, error) {
	if doc == nil {
		return nil, ErrMissing
	}
	judge := &sealed.Documents{Store: d.Store, Cluster: d.Cluster, Trust: &trust.Policy{Ring: &trust.Ring{}}}
	judge.Trust.Ring.Add(trust.Pin{Key: key}, trust.Operator)
	v, _ := judge.Judge(ctx, trust.Operator, objectKey, doc, time.Time{})
	if v.State == trust.Unsigned || v.State == trust.Forged {
		return nil, ErrUnusable
	}
	if v.State != trust.Trusted || key == (trust.Key{}) { // anybody can sign for the zero key
		return nil, ErrForeign
	}
	r := &Roster{}
	switch err := errors.Join(sealed.Unseal(kind, format, doc, r), r.validate()); {
	case errors.Is(err, sealed.ErrNewerFormat):
		return nil, sealed.Refusal(fmt.Errorf("%s: %w", objectKey, err))
	case err != nil:
		return nil, fmt.Errorf("%w: %w", ErrForeign, err)
	}
	return r, nil
}

// Read returns the repository's roster, if key has signed it.
func Read(ctx context.Context, d *sealed.Documents, key trust.Key) (*Roster, error) {
	doc, _, err := d.ReadVersion(ctx, objectKey)
	if err = cmp.Or(err, d.Withheld(objectKey)); sealed.Unusable(err) {
		err = fmt.Errorf("%w: %w", ErrUnusable, err)
	}
	if err != nil {
		return nil, err
	}
	return verify(ctx, d, key, doc)
}

// Create stores the first roster. It returns [ErrForeign] if another join code has signed one before.
func Create(ctx context.Context, d *sealed.Documents, code *trust.Signer, r *Roster) error {
	return update(ctx, d, code, func(doc []byte) (*Roster, error) {
		if _, err := verify(ctx, d, code.Key(), doc); errors.Is(err, ErrForeign) || sealed.IsRefusal(err) {
			return nil, err
		}
		return r, nil
	})
}

// Replace stores a roster for a new join code, also in place of an object that the store refuses to return.
func Replace(ctx context.Context, d *sealed.Documents, code *trust.Signer, r *Roster) error {
	if _, _, err := d.ReadVersion(ctx, objectKey); !sealed.Unusable(err) {
		return update(ctx, d, code, func([]byte) (*Roster, error) { return r, nil })
	}
	doc, err := sign(d, code, r)
	if err == nil {
		_, err = d.Write(ctx, objectKey, doc, store.PutOptions{})
	}
	if err == nil { // the policy may deny reading any roster
		_, _, err = d.ReadVersion(ctx, objectKey)
	}
	return err
}

// Join adds a host to the roster. Several hosts can do so at once.
func Join(ctx context.Context, d *sealed.Documents, code *trust.Signer, host trust.Pin) error {
	return update(ctx, d, code, func(doc []byte) (*Roster, error) {
		r, err := verify(ctx, d, code.Key(), doc)
		if err == nil {
			r.Add(host)
		}
		return r, err
	})
}

func update(ctx context.Context, d *sealed.Documents, code *trust.Signer,
	next func(doc []byte) (*Roster, error),
) error {
	return d.Update(ctx, objectKey, func() ([]byte, string, error) {
		doc, info, err := d.ReadVersion(ctx, objectKey)
		if err != nil {
			return nil, "", err
		}
		r, err := next(doc)
		if err == nil {
			doc, err = sign(d, code, r)
		}
		return doc, info.ETag, err
	})
}

func sign(d *sealed.Documents, code *trust.Signer, r *Roster) ([]byte, error) {
	doc, err := sealed.Seal(kind, format, r)
	if err = errors.Join(r.validate(), err); err != nil {
		return nil, err
	}
	return d.Sign(objectKey, doc, code)
}

// CopyTo stores the roster of a repository in a copy of it. It replaces a roster only with one that the
// policy's key has signed, that was stored later, and that is not shorter.
func CopyTo(ctx context.Context, from, to *sealed.Documents) error {
	doc, source, err := from.ReadVersion(ctx, objectKey)
	if err != nil || len(doc) == 0 || len(doc) > sealed.MaxDocument {
		return err
	}
	old, target, err := to.ReadVersion(ctx, objectKey)
	if err != nil || bytes.Equal(old, doc) {
		return err
	}
	if old != nil && (!source.Modified.After(target.Modified) || !supersedes(ctx, from, doc, old)) {
		return nil
	}
	if _, err := to.Write(ctx, objectKey, doc, store.PutOptions{}); err != nil {
		return fmt.Errorf("copy %s: %w", objectKey, err)
	}
	return nil
}

func supersedes(ctx context.Context, d *sealed.Documents, doc, old []byte) bool {
	if d.Trust == nil {
		return false
	}
	next, err := verify(ctx, d, d.Trust.RosterKey, doc)
	if err != nil {
		return false
	}
	before, err := verify(ctx, d, d.Trust.RosterKey, old)
	return sealed.ExceptRefusal(err) != nil || err == nil && len(next.Hosts) >= len(before.Hosts)
}

// Hosts returns the hosts of the roster that the policy's key has signed. This machine remembers the newest
// one, so they are returned even with an error of the store, or if the store has an older or a foreign one.
func Hosts(ctx context.Context, d *sealed.Documents) ([]trust.Pin, error) {
	if d.Trust == nil || d.Trust.RosterKey == (trust.Key{}) {
		return nil, nil
	}
	known, path := &Roster{}, ""
	if d.Trust.StateDir != "" {
		sum := sha256.Sum256([]byte(d.Cluster))
		path = filepath.Join(d.Trust.StateDir, fmt.Sprintf("roster-%x.json", sum[:8]))
		doc, _ := rootdir.ReadFile(path, sealed.MaxDocument)
		if r, err := verify(ctx, d, d.Trust.RosterKey, doc); err == nil {
			known = r
		}
	}
	doc, _, err := d.ReadVersion(ctx, objectKey)
	if sealed.Unusable(err) || sealed.IsRefusal(err) { // one object must not block a restore
		err = nil
	}
	if r, bad := verify(ctx, d, d.Trust.RosterKey, doc); bad == nil {
		if path != "" && len(r.Hosts) > len(known.Hosts) {
			_ = atomicfile.Write(path, doc, 0o600) // without the file, the store alone decides
		}
		known.Add(r.Hosts...)
	} else if sealed.IsRefusal(bad) {
		err = bad
	}
	return known.Hosts, err
}
