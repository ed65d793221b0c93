package kit

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

const (
	manifestFormat = 1
	// rekeyedFormat is that of a manifest with an Original.
	rekeyedFormat = 2
	// MaxStoredSize bounds the content of a kit, which is held in memory.
	MaxStoredSize = 64 << 20
	// versionsListed bounds how many versions of one host All returns.
	versionsListed = 64
	// manifestsRead bounds how many manifests of one host are read. It is high, as whoever can write to the
	// store can put unusable ones before those that count.
	manifestsRead = 4096
)

// Manifest is the manifest of a node kit.
type Manifest struct {
	ID      object.SnapshotID `json:"id"`
	Cluster string            `json:"cluster"`
	Host    string            `json:"host"`
	Steward string            `json:"steward"` // version of the program that took it
	// Size and SHA256 are those of the tar file. Equal kits have equal files.
	Size   int64             `json:"size"`
	SHA256 object.SHA256     `json:"sha256"`
	Object object.DataObject `json:"object"`
	// Original is the manifest that the host has signed, if Object was rekeyed since.
	Original []byte `json:"original,omitempty"`

	// Signed is who signed a stored manifest.
	Signed trust.Verdict `json:"-"`
}

// Time returns when this version was first seen on its host.
func (k *Manifest) Time() time.Time { return k.ID.Time() }

func (k *Manifest) key() string { return object.KitName{Host: k.Host, ID: k.ID, Manifest: true}.Key() }

func (k *Manifest) validate() error {
	data := object.KitName{Host: k.Host, ID: k.ID}.Key()
	if _, err := object.ParseKitKey(data); err != nil {
		return err
	}
	switch {
	case k.Object.Key != data:
		return fmt.Errorf("its data object is called %q", k.Object.Key)
	case !k.Object.Encrypted():
		return errors.New("not encrypted")
	case k.Size <= 0 || k.Size > MaxStoredSize:
		return fmt.Errorf("%d bytes of content", k.Size)
	}
	if err := k.checkOriginal(); err != nil {
		return err
	}
	return k.Object.Validate(k.Size)
}

// Store are the node kits of a repository.
type Store struct{ docs *object.Documents }

// StoreOf returns the node kits of a repository.
func StoreOf(docs *object.Documents) Store { return Store{docs} }

// ErrNoKit is returned if a host has no kit.
var ErrNoKit = errors.New("no node kit")

// Hosts returns the names of the hosts that have kits, sorted.
func (ks Store) Hosts(ctx context.Context) ([]string, error) {
	listed, err := object.ListNamed(ctx, ks.docs, object.KitsPrefix, object.ParseKitKey)
	var hosts []string
	for _, l := range listed {
		if l.ID.Manifest {
			hosts = append(hosts, l.ID.Host)
		}
	}
	slices.Sort(hosts)
	return slices.Compact(hosts), err
}

// Find returns the newest kit of a host that counts, or the one with an ID. The host itself must have signed
// it. Kits that are ignored for that reason are reported as the repository does. Before a key of that host is
// pinned, its newest kit is refused, with the command that pins the key.
func (ks Store) Find(ctx context.Context, host string, id object.SnapshotID) (*Manifest, error) {
	listed, err := ks.versions(ctx, host)
	if err != nil {
		return nil, err
	}
	if id != "" {
		listed = slices.DeleteFunc(listed, func(l object.Named[object.KitName]) bool { return l.ID.ID != id })
	}
	var last error
	for _, l := range listed[:min(len(listed), manifestsRead)] {
		k, err := ks.read(ctx, l)
		if err == nil {
			err = ks.accept(k)
		}
		switch {
		case err == nil:
			return k, nil
		case errors.Is(err, trust.ErrUntrusted) && (id != "" || !ks.isPinned(host)):
			return nil, err
		case errors.Is(err, trust.ErrUntrusted):
			signed, _ := trust.VerdictOf(err)
			ks.docs.Ignore(l.Key, signed)
		case !object.Unusable(err):
			return nil, err
		}
		last = cmp.Or(last, err)
	}
	if last != nil {
		return nil, fmt.Errorf("%w of %s that can be used: %w", ErrNoKit, host, last)
	}
	return nil, ks.none(ctx, host, id)
}

// isPinned reports whether the pinned keys decide about the kits of a host.
func (ks Store) isPinned(host string) bool {
	return ks.docs.Trust.Decided() || ks.hasKey(host)
}

// Trusts reports whether kits of a host can be used: a key of it is pinned, or signatures are not enforced.
func (ks Store) Trusts(host string) bool {
	return ks.hasKey(host) || ks.docs.Trust.Uses(trust.Verdict{State: trust.Unknown})
}

func (ks Store) hasKey(host string) bool {
	return slices.ContainsFunc(ks.docs.Trust.Pins(),
		func(p trust.Pinned) bool { return p.Host == host && p.Roles&trust.Host != 0 })
}

func (ks Store) none(ctx context.Context, host string, id object.SnapshotID) error {
	err := fmt.Errorf("%w of %s in %s", ErrNoKit, host, ks.docs.Store)
	if id != "" {
		err = fmt.Errorf("%w %s of %s in %s", ErrNoKit, id, host, ks.docs.Store)
	}
	hosts, listErr := ks.Hosts(ctx)
	if listErr != nil || len(hosts) == 0 {
		return fail.Hint(err, hint.F("masters store one with `{steward backup kit}`, run as root").Elsewhere())
	}
	return fail.Hint(err, fmt.Sprintf("hosts with kits: %s", hosts))
}

// All returns the kits of all hosts, the newest of each first, whoever signed them. It skips those that it
// cannot read.
func (ks Store) All(ctx context.Context) (all []*Manifest, err error) {
	hosts, err := ks.Hosts(ctx)
	if err != nil {
		return nil, err
	}
	for _, host := range hosts {
		some, err := ks.History(ctx, host)
		if err != nil {
			return nil, err
		}
		all = append(all, some...)
	}
	return all, nil
}

// History is All for one host.
func (ks Store) History(ctx context.Context, host string) (all []*Manifest, err error) {
	listed, err := ks.versions(ctx, host)
	if err != nil {
		return nil, err
	}
	counted := 0
	for _, l := range listed[:min(len(listed), manifestsRead)] {
		k, err := ks.read(ctx, l)
		if object.ExceptRefusal(err) != nil && !object.Unusable(err) {
			return nil, err
		}
		if err != nil {
			continue
		}
		all = append(all, k)
		if ks.docs.Trust.Believes(k.Signed) {
			counted++
		}
		if counted == versionsListed {
			break
		}
	}
	return all, nil
}

// versions returns the manifests of a host, the newest first.
func (ks Store) versions(ctx context.Context, host string) ([]object.Named[object.KitName], error) {
	if err := trust.ValidateHost(host); err != nil {
		return nil, fail.New(fail.Usage, err, "")
	}
	listed, err := object.ListNamed(ctx, ks.docs, object.KitsPrefix+host+"/", object.ParseKitKey)
	listed = slices.DeleteFunc(listed, func(l object.Named[object.KitName]) bool { return !l.ID.Manifest })
	slices.SortFunc(listed, func(a, b object.Named[object.KitName]) int {
		return cmp.Compare(b.ID.ID, a.ID.ID)
	})
	return listed, err
}

// read reads and checks a manifest, whoever signed it.
func (ks Store) read(ctx context.Context, l object.Named[object.KitName]) (*Manifest, error) {
	k := &Manifest{}
	doc, err := ks.docs.Read(ctx, l.Key)
	if err == nil {
		err = object.Unseal("kit", rekeyedFormat, doc, k)
	}
	if err == nil {
		if bad := k.validate(); bad != nil {
			err = fmt.Errorf("%w: %w", object.ErrDamaged, bad)
		}
	}
	if err == nil && (k.key() != l.Key || k.Cluster != ks.docs.Cluster) {
		err = fmt.Errorf("%w: it describes kit %s of %s in cluster %q", object.ErrDamaged, k.ID, k.Host,
			k.Cluster)
	}
	if object.IsRefusal(err) {
		return nil, err
	}
	if errors.Is(err, object.ErrNewerFormat) && ks.docs.Trust != nil { // its signer does not count
		if untrusted := ks.docs.Trust.Accept("it", ks.judgeKit(ctx, l, k, doc), l.ID.Host); untrusted != nil {
			err = fmt.Errorf("%w; %w", err, untrusted)
		}
	}
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", l.Key, err)
	}
	if ks.docs.Trust != nil {
		k.Signed = ks.judgeKit(ctx, l, k, doc)
	}
	return k, nil
}

func (ks Store) accept(k *Manifest) error {
	return ks.docs.Trust.Accept(fmt.Sprintf("node kit %s of %s", k.ID, k.Host), k.Signed, k.Host)
}

// Counts reports whether a version was signed by its host, or could have been as long as no keys are pinned.
func (ks Store) Counts(ctx context.Context, n object.KitName, stored time.Time) (bool, error) {
	l := object.Named[object.KitName]{ID: n, Info: store.Info{Key: n.Key(), Modified: stored}}
	k, err := ks.read(ctx, l)
	if err != nil && object.Unusable(err) {
		return false, nil
	}
	return err == nil && ks.docs.Trust.Believes(k.Signed), err
}

// Choose is Find for a restore. As with a restore point, a person must choose if a revocation excludes the
// version that was asked for, or may do so.
func (ks Store) Choose(ctx context.Context, host string, id object.SnapshotID) (*Manifest, error) {
	k, err := ks.Find(ctx, host, id)
	if err = cmp.Or(ks.docs.Trust.Newer(), err); err != nil {
		return nil, err
	}
	listed, err := ks.versions(ctx, host)
	at := slices.IndexFunc(listed, func(l object.Named[object.KitName]) bool { return l.ID.ID == k.ID })
	if err != nil || at < 0 {
		return k, err
	}
	restore := func(id object.SnapshotID) hint.Text {
		return hint.F("the earlier one: {steward restore kit --host %s --id %s}", host, id)
	}
	for i := 0; i < at && id == ""; i++ {
		if newer, _ := ks.read(ctx, listed[i]); newer != nil && newer.Signed.State == trust.Revoked {
			return nil, fail.Refused(fmt.Errorf("node kit %s was signed by %s after its key was revoked", newer.ID,
				newer.Signed.Host), restore(k.ID))
		}
	}
	for _, u := range ks.docs.Trust.Unverified() {
		isSpared := func(l object.Named[object.KitName]) bool { return !u.Covers(k.Signed.Key, l.Modified) }
		if isSpared(listed[at]) {
			continue
		}
		advice := hint.F("if that is false, add --ignore-unverified; see {steward backup trust list}")
		if i := slices.IndexFunc(listed[at:], isSpared); i >= 0 {
			advice = hint.F("%s; otherwise %s", advice, restore(listed[at+i].ID.ID))
		}
		return nil, fail.Refused(fmt.Errorf("node kit %s of %s may be revoked: %s", k.ID, host, u), advice)
	}
	return k, nil
}

// A rekeyed kit has two signatures. Whoever rekeyed it signs the new object. The host's own manifest is kept
// inside, and still vouches for the content: Open compares the SHA-256 of the tar file.

// checkOriginal returns an error unless the host's manifest describes the same kit.
func (k *Manifest) checkOriginal() error {
	if k.Original == nil {
		return nil
	}
	var o Manifest
	if err := object.Unseal("kit", manifestFormat, k.Original, &o); err != nil {
		return fmt.Errorf("its original: %w", err)
	}
	if o.ID != k.ID || o.Cluster != k.Cluster || o.Host != k.Host || o.Size != k.Size ||
		o.SHA256 != k.SHA256 || o.Original != nil {
		return errors.New("its original describes another kit")
	}
	return nil
}

// judgeKit returns who signed a manifest. Of two signatures, one that does not count decides.
func (ks Store) judgeKit(ctx context.Context, l object.Named[object.KitName], k *Manifest,
	doc []byte,
) trust.Verdict {
	v, _ := ks.docs.Judge(ctx, trust.Host, l.Key, doc, l.Modified)
	if k.Original != nil && v.State == trust.Trusted {
		v, _ = ks.docs.Judge(ctx, trust.Host, l.Key, k.Original, l.Modified)
	}
	if v.State == trust.Trusted && v.Host != k.Host {
		v.State = trust.Forged // no host speaks for another one
	}
	return v
}

// Inspect reads the manifest of a listed version, whoever signed it.
func (ks Store) Inspect(ctx context.Context, l object.Named[object.KitName]) (*Manifest, error) {
	return ks.read(ctx, l)
}

// PutRekeyed stores the manifest of a kit of another repository, whose data were stored here as data.
func (ks Store) PutRekeyed(ctx context.Context, from Store, k *Manifest, data object.DataObject) (err error) {
	out := *k
	out.Object = data
	if out.Original == nil {
		if out.Original, err = from.docs.Read(ctx, k.key()); err != nil {
			return err
		}
	}
	if err := out.validate(); err != nil {
		return fmt.Errorf("%w: %w", object.ErrDamaged, err)
	}
	doc, err := ks.docs.Seal(k.key(), "kit", rekeyedFormat, &out)
	if err == nil {
		_, err = ks.docs.Write(ctx, k.key(), doc, store.PutOptions{IfAbsent: true, Retain: true})
	}
	return err
}
