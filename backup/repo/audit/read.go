package audit

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/repo/sealed"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
)

// readers is how many entries are read at once.
const readers = 16

// A Record is an entry as a reader finds it.
type Record struct {
	Key string `json:"key"`
	// Time is when the command ended, but never long after Stored, which is by the store's clock.
	Time   time.Time `json:"time"`
	Stored time.Time `json:"stored"`
	// Entry is nil if the object is damaged or cannot be read.
	Entry  *Entry        `json:"entry,omitempty"`
	Signed trust.Verdict `json:"signed,omitzero"`
	// Problem is why the entry must not be believed; "" if nothing but Signed is known.
	Problem string `json:"problem,omitempty"`
	// Unreadable is set if the store did not return the entry, which may be intact.
	Unreadable bool `json:"unreadable,omitempty"`
}

// A Log is the newest part of an audit log.
type Log struct {
	Records []Record `json:"entries"` // the newest first
	Older   int      `json:"older"`   // entries that were not read
	Strange int      `json:"strange"` // objects among the entries that have other names
}

type listedEntry = sealed.Named[object.SnapshotID]

func credibleTime(n listedEntry) time.Time { return object.CredibleTime(n.ID, n.Modified) }

// Read returns the newest entries, whoever signed them. Its memory depends only on last. docs needs a policy.
func Read(ctx context.Context, docs *sealed.Documents, last int) (*Log, error) {
	log := &Log{Records: []Record{}}
	var listed []listedEntry
	dropOlder := func() {
		slices.SortFunc(listed, func(a, b listedEntry) int {
			return cmp.Or(credibleTime(b).Compare(credibleTime(a)), cmp.Compare(b.ID, a.ID))
		})
		log.Older += max(0, len(listed)-last)
		listed = listed[:min(len(listed), last)]
	}
	for info, err := range docs.Store.List(ctx, object.AuditPrefix, "") {
		if err != nil {
			return nil, fmt.Errorf("list the audit log: %w", err)
		}
		id, err := object.ParseSnapshotID(strings.TrimSuffix(path.Base(info.Key), ".json"))
		if err != nil || entryKey(id) != info.Key {
			log.Strange++
			continue
		}
		if listed = append(listed, listedEntry{ID: id, Info: info}); len(listed) > 2*last {
			dropOlder()
		}
	}
	dropOlder()
	log.Records = make([]Record, len(listed))
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(readers)
	for i, n := range listed {
		g.Go(func() (err error) {
			log.Records[i], err = readRecord(ctx, docs, n)
			return err
		})
	}
	return log, g.Wait()
}

func readRecord(ctx context.Context, docs *sealed.Documents, n listedEntry) (Record, error) {
	r := Record{Key: n.Key, Time: credibleTime(n), Stored: n.Modified.UTC()}
	if n.Size > maxSize {
		r.Problem = "too large for an entry"
		return r, nil
	}
	doc, err := docs.Read(ctx, n.Key)
	if err != nil && (!sealed.Unusable(err) || errors.Is(err, store.Denied)) {
		return r, fmt.Errorf("read the audit log: %w", err)
	}
	var e Entry
	if err == nil {
		err = sealed.Unseal("audit", format, doc, &e)
	}
	if err == nil && (e.ID != n.ID || !e.isPlausible()) {
		err = sealed.ErrDamaged
	}
	if err != nil {
		r.Problem, r.Unreadable = fmt.Sprintf("%.200s", err), errors.Is(err, store.Unreadable)
		return r, nil
	}
	r.Entry = &e
	r.Signed, _ = docs.Judge(ctx, trust.Host|trust.Verifier, n.Key, doc, n.Modified)
	switch late := n.Modified.Sub(n.ID.Time()); {
	case r.Signed.State == trust.Forged:
		r.Problem = "the signature is forged"
	case r.Signed.State == trust.Revoked:
		r.Problem = "signed by " + r.Signed.Host + " after its key was revoked"
	case !docs.SpeaksFor(r.Signed, e.Host):
		r.Problem = fmt.Sprintf("signed by %s in the name of %s", r.Signed.Host, e.Host)
	case late.Abs() > object.SkewMax:
		r.Problem = fmt.Sprintf("dated %s, but stored %s: replaced, copied, or written with a wrong clock",
			n.ID.Time().Format(time.RFC3339), r.Stored.Format(time.RFC3339))
	}
	return r, nil
}
