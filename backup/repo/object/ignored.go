package object

import (
	"cmp"
	"context"
	"slices"
	"time"

	"etcd-steward/backup/trust"
)

// Ignored is an object that does not count, as no host with the right to write it has signed it.
type Ignored struct {
	Key    string        `json:"key"`
	Signed trust.Verdict `json:"signed"`
}

// ignoredMax bounds the list.
const ignoredMax = 100

// Ignored returns the ignored objects, each once.
func (d *Documents) Ignored() []Ignored {
	d = cmp.Or(d.origin, d)
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Clone(d.ignored)
}

// Ignore records an object that a reader ignores because of its signature.
func (d *Documents) Ignore(key string, v trust.Verdict) {
	d = cmp.Or(d.origin, d)
	d.mu.Lock()
	defer d.mu.Unlock()
	known := slices.ContainsFunc(d.ignored, func(i Ignored) bool { return i.Key == key })
	if !known && len(d.ignored) < ignoredMax {
		d.ignored = append(d.ignored, Ignored{Key: key, Signed: v})
	}
}

// Believes reports whether a mark with this verdict counts, and records it if not.
func (d *Documents) Believes(key string, v trust.Verdict) bool {
	if d.Trust.Believes(v) {
		return true
	}
	d.Ignore(key, v)
	return false
}

// BelievedBy returns who signed a document that the store received at a time (zero: unknown), and whether it
// counts.
func (d *Documents) BelievedBy(
	ctx context.Context, role trust.Role, key string, doc []byte, at time.Time,
) (v trust.Verdict, ok bool) {
	if d.Trust == nil {
		return v, true
	}
	v, _ = d.Judge(ctx, role, key, doc, at)
	return v, d.Believes(key, v)
}

// SpeaksFor reports whether the signer of a document can report in the name of a host. A trusted host cannot
// do so for another one with a pinned key.
func (d *Documents) SpeaksFor(v trust.Verdict, host string) bool {
	return v.State != trust.Trusted || v.Host == host ||
		!slices.ContainsFunc(d.Trust.Pins(), func(p trust.Pinned) bool {
			return p.Host == host && p.Roles&trust.Host != 0
		})
}
