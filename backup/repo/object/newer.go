package object

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"time"

	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
	"etcd-steward/internal/fail"
)

// highestVersions has the highest version that this program reads of each kind of document, unless that is 1.
var highestVersions = map[string]int{"kit": 2, "signers": 4}

// leftToReader are the kinds that a read never refuses. Any writer can claim one of them under any key, so
// only Unseal, which knows the kind of the key, can tell that it is newer.
var leftToReader = []string{
	// No host signs these. Their readers pass the error of Unseal on.
	"repository", "roster", "lease", "verification", "plan", "plan-state", "plan-secret", "plan-open",
	// These spare work or are only shown. Nothing is restored or removed by their content.
	"audit", "clock", "copied", "daemon", "findings", "keep", "pruned", "retention", "settings", "summary",
}

var (
	// documentStart matches the first field of a sealed document, and captures its kind and its version.
	documentStart = regexp.MustCompile(`^\{\n  "format": "` + formatPrefix + `([a-z-]{1,40})/([1-9][0-9]{0,8})",\n`)
	// verifierKeys matches the keys under which a verifier's signature counts.
	verifierKeys = regexp.MustCompile(`^coordination/(verified|drills|identities)/`)
)

func newerFormat(kind string, version, known int) error {
	return fmt.Errorf("%w (%s%s/%d; it reads up to version %d): upgrade steward", ErrNewerFormat, formatPrefix,
		kind, version, known)
}

// Refusal marks the error about a newer object that counts. It then matches store.Unreadable: like an
// archived object, that one may be intact, so nothing reports it as damage, repairs it or removes it.
func Refusal(newer error) error { return fail.Mark(newer, store.Unreadable) }

// IsRefusal reports whether an error is a Refusal.
func IsRefusal(err error) bool {
	return errors.Is(err, ErrNewerFormat) && errors.Is(err, store.Unreadable)
}

// ExceptRefusal returns nil for a Refusal, and any other error. It is for the readers that go on without
// the document, above all those that take a backup.
func ExceptRefusal(err error) error {
	if IsRefusal(err) {
		return nil
	}
	return err
}

// CheckVersion returns a Refusal for an intact document of a newer version whose signature counts. The store
// has received it at a time; zero if that is unknown. Every read passes here.
func (d *Documents) CheckVersion(ctx context.Context, key string, doc []byte, at time.Time) (refusal error) {
	if err := Newer(doc); err != nil && d.signatureCounts(ctx, key, doc, at) {
		refusal = Refusal(fmt.Errorf("%s: %w", key, err))
	}
	d = cmp.Or(d.origin, d)
	if refusal == nil {
		d.refused.Delete(key)
	} else {
		d.refused.Store(key, refusal)
	}
	return refusal
}

// Newer returns ErrNewerFormat for an intact document of a newer version, whoever signed it.
func Newer(doc []byte) error {
	format := documentStart.FindSubmatch(doc)
	if format == nil {
		return nil
	}
	kind := string(format[1])
	version, _ := strconv.Atoi(string(format[2])) // it has at most nine digits
	known := cmp.Or(highestVersions[kind], 1)
	if version > known && !slices.Contains(leftToReader, kind) && checkSeal(doc) == nil {
		return newerFormat(kind, version, known)
	}
	return nil
}

// signatureCounts reports whether the policy believes a document's signer in the role that its key needs.
// Without a policy, every document counts.
func (d *Documents) signatureCounts(ctx context.Context, key string, doc []byte, at time.Time) bool {
	if d.Trust == nil {
		return true
	}
	role := trust.Host
	if verifierKeys.MatchString(key) {
		role = trust.Verifier
	}
	v, _ := d.Judge(ctx, role, key, doc, at)
	return d.Trust.Believes(v)
}

// Refused returns the Refusal of the last read of a key, or nil.
func (d *Documents) Refused(key string) error {
	stored, _ := cmp.Or(d.origin, d).refused.Load(key)
	refusal, _ := stored.(error)
	return refusal
}

// Refusals returns the Refused of all keys, in no order.
func (d *Documents) Refusals() (all []error) {
	for key := range cmp.Or(d.origin, d).refused.Range {
		if refusal := d.Refused(fmt.Sprint(key)); refusal != nil {
			all = append(all, refusal)
		}
	}
	return all
}
