package coord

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

	"etcd-steward/backup/envelope"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
	"etcd-steward/internal/atomicfile"
	"etcd-steward/internal/rootdir"
)

const (
	rosterKey      = "coordination/roster.json"
	rosterKind     = "roster"
	rosterFormat   = 1
	maxRosterHosts = 256
)

var (
	// ErrNoRoster is returned if the repository has no roster.
	ErrNoRoster = errors.New("no master has run `steward setup` for this store and cluster")
	// ErrForeignRoster is returned for a roster that is signed with another key than that of the join code.
	ErrForeignRoster = errors.New("the roster in the store is not signed for this join code")
	// ErrUnusableRoster is returned for a roster that no join code has signed, or that the store refuses to
	// return.
	ErrUnusableRoster = errors.New("the roster in the store (" + rosterKey + ") is damaged or unreadable")
)

// RosterSettings are the same on all masters. Without recipients, backups are not encrypted.
type RosterSettings struct {
	Recipients []string `json:"recipients,omitempty"`
	LockMode   string   `json:"lock_mode,omitempty"`
	LockDays   int      `json:"lock_days,omitempty"`
}

// Equal reports whether both have the same values.
func (s RosterSettings) Equal(o RosterSettings) bool {
	return slices.Equal(s.Recipients, o.Recipients) && s.LockMode == o.LockMode && s.LockDays == o.LockDays
}

// A Roster lists the masters of a repository. Hosts are only added, so a longer roster is a newer one.
type Roster struct {
	Settings RosterSettings `json:"settings"`
	Hosts    []trust.Pin    `json:"hosts"`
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
	if len(r.Hosts) > maxRosterHosts {
		return fmt.Errorf("roster has %d hosts (limit %d)", len(r.Hosts), maxRosterHosts)
	}
	for _, p := range r.Hosts {
		if err := trust.ValidateHost(p.Host); err != nil {
			return err
		}
	}
	_, err := envelope.ParseRecipients(r.Settings.Recipients)
	return err
}

// verifyRoster returns the roster in a document, if key has signed it for this cluster.
func verifyRoster(ctx context.Context, d *object.Documents, key trust.Key, doc []byte) (*Roster, error) {
	if doc == nil {
		return nil, ErrNoRoster
	}
	judge := &object.Documents{Store: d.Store, Cluster: d.Cluster, Trust: &trust.Policy{Ring: &trust.Ring{}}}
	judge.Trust.Ring.Add(trust.Pin{Key: key}, trust.Operator)
	v, _ := judge.Judge(ctx, trust.Operator, rosterKey, doc, time.Time{})
	if v.State == trust.Unsigned || v.State == trust.Forged {
		return nil, ErrUnusableRoster
	}
	if v.State != trust.Trusted || key == (trust.Key{}) { // anybody can sign for the zero key
		return nil, ErrForeignRoster
	}
	r := &Roster{}
	switch err := errors.Join(object.Unseal(rosterKind, rosterFormat, doc, r), r.validate()); {
	case errors.Is(err, object.ErrNewerFormat):
		return nil, object.Refusal(fmt.Errorf("%s: %w", rosterKey, err))
	case err != nil:
		return nil, fmt.Errorf("%w: %w", ErrForeignRoster, err)
	}
	return r, nil
}

// ReadRoster returns the repository's roster, if key has signed it.
func ReadRoster(ctx context.Context, d *object.Documents, key trust.Key) (*Roster, error) {
	doc, _, err := d.ReadVersion(ctx, rosterKey)
	if err = cmp.Or(err, d.Withheld(rosterKey)); object.Unusable(err) {
		err = fmt.Errorf("%w: %w", ErrUnusableRoster, err)
	}
	if err != nil {
		return nil, err
	}
	return verifyRoster(ctx, d, key, doc)
}

// CreateRoster stores the first roster. It returns [ErrForeignRoster] if another join code has signed one
// before.
func CreateRoster(ctx context.Context, d *object.Documents, code *trust.Signer, r *Roster) error {
	return updateRoster(ctx, d, code, func(doc []byte) (*Roster, error) {
		_, err := verifyRoster(ctx, d, code.Key(), doc)
		if errors.Is(err, ErrForeignRoster) || object.IsRefusal(err) {
			return nil, err
		}
		return r, nil
	})
}

// ReplaceRoster stores a roster for a new join code, also in place of an object that the store refuses to
// return.
func ReplaceRoster(ctx context.Context, d *object.Documents, code *trust.Signer, r *Roster) error {
	if _, _, err := d.ReadVersion(ctx, rosterKey); !object.Unusable(err) {
		return updateRoster(ctx, d, code, func([]byte) (*Roster, error) { return r, nil })
	}
	doc, err := signRoster(d, code, r)
	if err == nil {
		_, err = d.Write(ctx, rosterKey, doc, store.PutOptions{})
	}
	if err == nil { // the policy may deny reading any roster
		_, _, err = d.ReadVersion(ctx, rosterKey)
	}
	return err
}

// JoinRoster adds a host to the roster. Several hosts can do so at once.
func JoinRoster(ctx context.Context, d *object.Documents, code *trust.Signer, host trust.Pin) error {
	return updateRoster(ctx, d, code, func(doc []byte) (*Roster, error) {
		r, err := verifyRoster(ctx, d, code.Key(), doc)
		if err == nil {
			r.Add(host)
		}
		return r, err
	})
}

func updateRoster(ctx context.Context, d *object.Documents, code *trust.Signer,
	next func(doc []byte) (*Roster, error),
) error {
	return d.Update(ctx, rosterKey, func() ([]byte, string, error) {
		doc, info, err := d.ReadVersion(ctx, rosterKey)
		if err != nil {
			return nil, "", err
		}
		r, err := next(doc)
		if err == nil {
			doc, err = signRoster(d, code, r)
		}
		return doc, info.ETag, err
	})
}

func signRoster(d *object.Documents, code *trust.Signer, r *Roster) ([]byte, error) {
	doc, err := object.Seal(rosterKind, rosterFormat, r)
	if err = errors.Join(r.validate(), err); err != nil {
		return nil, err
	}
	return d.Sign(rosterKey, doc, code)
}

// CopyRoster stores the roster of a repository in a copy of it. It replaces a roster only with one that the
// policy's key has signed, that was stored later, and that is not shorter.
func CopyRoster(ctx context.Context, from, to *object.Documents) error {
	doc, source, err := from.ReadVersion(ctx, rosterKey)
	if err != nil || len(doc) == 0 || len(doc) > object.MaxDocument {
		return err
	}
	old, target, err := to.ReadVersion(ctx, rosterKey)
	if err != nil || bytes.Equal(old, doc) {
		return err
	}
	if old != nil && (!source.Modified.After(target.Modified) || !supersedesRoster(ctx, from, doc, old)) {
		return nil
	}
	if _, err := to.Write(ctx, rosterKey, doc, store.PutOptions{}); err != nil {
		return fmt.Errorf("copy %s: %w", rosterKey, err)
	}
	return nil
}

func supersedesRoster(ctx context.Context, d *object.Documents, doc, old []byte) bool {
	if d.Trust == nil {
		return false
	}
	next, err := verifyRoster(ctx, d, d.Trust.RosterKey, doc)
	if err != nil {
		return false
	}
	before, err := verifyRoster(ctx, d, d.Trust.RosterKey, old)
	return object.ExceptRefusal(err) != nil || err == nil && len(next.Hosts) >= len(before.Hosts)
}

// RosterHosts returns the hosts of the roster that the policy's key has signed. This machine remembers the
// newest one, so they are returned even with an error of the store, or if the store has an older or a foreign
// one.
func RosterHosts(ctx context.Context, d *object.Documents) ([]trust.Pin, error) {
	if d.Trust == nil || d.Trust.RosterKey == (trust.Key{}) {
		return nil, nil
	}
	known, path := &Roster{}, ""
	if d.Trust.StateDir != "" {
		sum := sha256.Sum256([]byte(d.Cluster))
		path = filepath.Join(d.Trust.StateDir, fmt.Sprintf("roster-%x.json", sum[:8]))
		doc, _ := rootdir.ReadFile(path, object.MaxDocument)
		if r, err := verifyRoster(ctx, d, d.Trust.RosterKey, doc); err == nil {
			known = r
		}
	}
	doc, _, err := d.ReadVersion(ctx, rosterKey)
	if object.Unusable(err) || object.IsRefusal(err) { // one object must not block a restore
		err = nil
	}
	if r, bad := verifyRoster(ctx, d, d.Trust.RosterKey, doc); bad == nil {
		if path != "" && len(r.Hosts) > len(known.Hosts) {
			_ = atomicfile.Write(path, doc, 0o600) // without the file, the store alone decides
		}
		known.Add(r.Hosts...)
	} else if object.IsRefusal(bad) {
		err = bad
	}
	return known.Hosts, err
}
