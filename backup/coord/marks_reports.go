package coord

import (
	"cmp"
	"context"
	"encoding/hex"
	"fmt"
	"slices"
	"time"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/trust"
)

const (
	historyFormat = 1
	// unsignedWriter names the document that all programs without a signing key share.
	unsignedWriter = "unsigned"

	// Bounds of a history, which can have any content.
	maxReports    = 30
	maxWriters    = 16
	maxHistoryDoc = 256 << 10
)

// A report is an entry of a history.
type report[T any] interface {
	endedAt() time.Time
	succeeded() bool
	isPlausible() bool
	// withHost returns the report in the name of a host.
	withHost(host string) T
}

// A history has the latest reports of each signing key, in <prefix><key ID>.json. Only keys that may sign
// verifications count.
type history[T report[T]] struct {
	docs         *object.Documents
	prefix, kind string
}

type historyDoc[T any] struct {
	Reports []T `json:"reports"` // newest first
}

func writerOf(k trust.Key) string {
	id := k.ID()
	return hex.EncodeToString(id[:])
}

func (h history[T]) keyOf(writer string) string { return h.prefix + writer + ".json" }

func (h history[T]) parseKey(key string) (string, error) {
	return object.ParseDocumentKey(key, h.prefix, func(writer string) (string, error) {
		id, err := hex.DecodeString(writer)
		if writer != unsignedWriter && (err != nil || len(id) != len(trust.KeyID{})) {
			return "", fmt.Errorf("object %q: unexpected name", key)
		}
		return writer, nil
	}, h.keyOf)
}

// add puts a report into this machine's document, and drops the oldest ones.
func (h history[T]) add(ctx context.Context, r T) error {
	if !r.isPlausible() {
		return fmt.Errorf("invalid report %+v", r)
	}
	if readsPast(h.docs) {
		return nil
	}
	writer := unsignedWriter
	if h.docs.Trust != nil {
		signer, err := h.docs.Trust.Signer()
		if err != nil {
			return err
		}
		writer = writerOf(signer.Key())
	}
	key := h.keyOf(writer)
	return h.docs.Update(ctx, key, func() ([]byte, string, error) {
		doc, info, err := h.docs.ReadVersion(ctx, key)
		if err != nil {
			return nil, "", err
		}
		all := []T{r}
		if h.isOwn(ctx, writer, doc, info.Modified) {
			all = append(all, h.decode(doc, info.Modified)...)
		}
		doc, err = h.docs.Seal(key, h.kind, historyFormat, historyDoc[T]{newestReports(all)})
		return doc, info.ETag, err
	})
}

// isOwn reports whether this machine has signed a document. Signing it again must not adopt a forgery.
func (h history[T]) isOwn(ctx context.Context, writer string, doc []byte, stored time.Time) bool {
	if h.docs.Trust == nil {
		return true
	}
	v, _ := h.docs.Judge(ctx, trust.Verifier, h.keyOf(writer), doc, stored)
	return v.State != trust.Forged && v.State != trust.Unsigned && writerOf(v.Key) == writer
}

// decode returns the plausible reports of a document. None can have ended after the store received it.
func (h history[T]) decode(doc []byte, stored time.Time) []T {
	var d historyDoc[T]
	if len(doc) > maxHistoryDoc || object.Unseal(h.kind, historyFormat, doc, &d) != nil {
		return nil
	}
	if now := time.Now(); stored.IsZero() || stored.After(now) {
		stored = now
	}
	return slices.DeleteFunc(d.Reports, func(r T) bool {
		return !r.isPlausible() || r.endedAt().After(stored.Add(object.SkewMax))
	})
}

// read returns the reports that count, newest first: at most maxReports of each writer.
func (h history[T]) read(ctx context.Context) (all []T, err error) {
	listed, err := object.ListNamed(ctx, h.docs, h.prefix, h.parseKey)
	if err != nil {
		return nil, err
	}
	listed = slices.DeleteFunc(listed, func(n object.Named[string]) bool { return n.Size > maxHistoryDoc })
	unknown := func(n object.Named[string]) int { // garbage must not displace the documents of pinned keys
		if slices.ContainsFunc(h.docs.Trust.Pins(), func(p trust.Pinned) bool {
			return writerOf(p.Key) == n.ID
		}) {
			return 0
		}
		return 1
	}
	slices.SortStableFunc(listed, func(a, b object.Named[string]) int {
		return cmp.Or(unknown(a)-unknown(b), b.Modified.Compare(a.Modified))
	})
	for _, n := range listed[:min(len(listed), maxWriters)] {
		doc, err := h.docs.Read(ctx, n.Key)
		switch {
		case err == nil:
			all = append(all, h.believed(ctx, n, doc)...)
		case object.IsRefusal(err):
			return nil, err
		case !object.Unusable(err):
			return nil, fmt.Errorf("read %s: %w", n.Key, err)
		}
	}
	slices.SortStableFunc(all, newerFirst)
	return all, nil
}

// believed returns the reports of a document if its signer counts, under the name that is pinned to its key.
func (h history[T]) believed(ctx context.Context, n object.Named[string], doc []byte) []T {
	signed, ok := h.docs.BelievedBy(ctx, trust.Verifier, n.Key, doc, n.Modified)
	if !ok {
		return nil
	}
	if signed.Key != (trust.Key{}) && writerOf(signed.Key) != n.ID {
		signed.State = trust.Forged
		h.docs.Ignore(n.Key, signed)
		return nil
	}
	reports := newestReports(h.decode(doc, n.Modified))
	if signed.State == trust.Trusted {
		for i, r := range reports {
			reports[i] = r.withHost(signed.Host)
		}
	}
	return reports
}

func newerFirst[T report[T]](a, b T) int { return b.endedAt().Compare(a.endedAt()) }

// newestReports sorts reports and keeps maxReports. The last success stays, however many failures follow it.
func newestReports[T report[T]](all []T) []T {
	slices.SortStableFunc(all, newerFirst)
	if len(all) <= maxReports {
		return all
	}
	if i := slices.IndexFunc(all, func(r T) bool { return r.succeeded() }); i >= maxReports {
		all[maxReports-1] = all[i]
	}
	return all[:maxReports]
}
