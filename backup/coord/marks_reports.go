package coord

import (
	"cmp"
	"context"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"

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

// Bounds of a drill's report.
const (
	maxPhases       = 16
	maxDrillText    = 400
	maxDrillSeconds = 7 * 24 * 60 * 60
	maxDrillCount   = 1 << 50
)

// A Drill is the report of one rehearsed restore. Its texts have no control characters.
type Drill struct {
	At      time.Time `json:"at"` // its end, by the clock of Host
	Host    string    `json:"host"`
	OK      bool      `json:"ok"`
	Problem string    `json:"problem,omitempty"` // why not OK
	Seconds float64   `json:"seconds"`           // the whole drill
	// RestoreSeconds is the part that a real restore takes too: from the first byte until etcd answered.
	RestoreSeconds float64      `json:"restore_seconds,omitempty"`
	Phases         []DrillPhase `json:"phases,omitempty"`

	// The restore point; zero if the drill failed to locate one.
	Timeline object.Timeline   `json:"timeline,omitzero"`
	Revision object.Revision   `json:"revision,omitempty"`
	Snapshot object.SnapshotID `json:"snapshot,omitempty"`
	Segments int               `json:"segments,omitempty"`
	// Named reports that a person has named the point, so it may not be the newest.
	Named bool `json:"point_named,omitempty"`

	Bytes int64 `json:"bytes,omitempty"` // of the database
	Keys  int64 `json:"keys,omitempty"`  // read back from etcd
	// Objects is how many a Kubernetes API server has served, Skipped how many it could not be asked for.
	Objects int64 `json:"objects,omitempty"`
	Skipped int64 `json:"objects_skipped,omitempty"`
	// NoAPI is why the Kubernetes API was not rehearsed.
	NoAPI string `json:"api_not_rehearsed,omitempty"`
}

// A DrillPhase is one part of a drill. In a drill that failed, the last one has failed.
type DrillPhase struct {
	Name    string  `json:"name"` // a lower-case word
	Seconds float64 `json:"seconds"`
}

func (d Drill) endedAt() time.Time { return d.At }
func (d Drill) succeeded() bool    { return d.OK }

func (d Drill) withHost(host string) Drill {
	d.Host = host
	return d
}

func (d Drill) isPlausible() bool {
	isSeconds := func(s float64) bool { return s >= 0 && s <= maxDrillSeconds }
	counts := []int64{int64(d.Revision), int64(d.Segments), d.Bytes, d.Keys, d.Objects, d.Skipped}
	_, badID := object.ParseSnapshotID(string(d.Snapshot))
	return d.At.Unix() > 0 && trust.ValidateHost(d.Host) == nil && d.OK == (d.Problem == "") &&
		(badID == nil || d.Snapshot == "" && !d.OK) &&
		d.Problem == boundedText(d.Problem) && d.NoAPI == boundedText(d.NoAPI) &&
		isSeconds(d.Seconds) && isSeconds(d.RestoreSeconds) &&
		slices.Min(counts) >= 0 && slices.Max(counts) <= maxDrillCount && len(d.Phases) <= maxPhases &&
		!slices.ContainsFunc(d.Phases, func(p DrillPhase) bool {
			return !wordForm.MatchString(p.Name) || !isSeconds(p.Seconds)
		})
}

// boundedText returns a text as one short line of printable characters.
func boundedText(s string) string {
	s = strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return ' '
	}, strings.ToValidUTF8(s, "?"))
	if len(s) > maxDrillText {
		s = strings.ToValidUTF8(s[:maxDrillText-len("...")], "") + "..."
	}
	return s
}

func (m Marks) drills() history[Drill] {
	return history[Drill]{m.docs, object.CoordinationPrefix + "drills/", "drills"}
}

// PutDrill adds a report to the history of this machine's key, which keeps the latest 30.
func (m Marks) PutDrill(ctx context.Context, d Drill) error {
	d.At, d.Problem, d.NoAPI = d.At.UTC(), boundedText(d.Problem), boundedText(d.NoAPI)
	d.Seconds, d.RestoreSeconds = milliseconds(d.Seconds), milliseconds(d.RestoreSeconds)
	d.Phases = slices.Clone(d.Phases)
	for i := range d.Phases {
		d.Phases[i].Seconds = milliseconds(d.Phases[i].Seconds)
	}
	if err := m.drills().add(ctx, d); err != nil {
		return fmt.Errorf("record the drill: %w", err)
	}
	return nil
}

// Drills returns the reports of up to 16 machines, newest first. It ignores those that are damaged, dated
// after the store received them, or not signed by a key whose verifications count.
func (m Marks) Drills(ctx context.Context) ([]Drill, error) { return m.drills().read(ctx) }

// LastProvenDrill returns the newest successful one of the reports that Drills returned.
func LastProvenDrill(drills []Drill) (Drill, bool) {
	if i := slices.IndexFunc(drills, Drill.succeeded); i >= 0 {
		return drills[i], true
	}
	return Drill{}, false
}

// StandingDrillFailure returns the newest failure among the reports that Drills returned, unless a later
// drill has succeeded with the same restore point or a newer one. An older point that works does not make up
// for it.
func StandingDrillFailure(drills []Drill) (Drill, bool) {
	for i, d := range drills {
		if !d.OK && !slices.ContainsFunc(drills[:i], d.isCuredBy) {
			return d, true
		}
	}
	return Drill{}, false
}

func (d Drill) isCuredBy(later Drill) bool {
	switch {
	case !later.OK:
		return false
	case d.Snapshot == "": // the point is unknown, but existed when the drill ended
		return !later.Named || later.Snapshot.Time().After(d.At)
	case later.Snapshot == d.Snapshot: // the damage may be in the change log
		return later.Revision >= d.Revision
	}
	return later.Snapshot > d.Snapshot
}

// An IdentityCheck records that a person's identity has decrypted a backup.
type IdentityCheck struct {
	At       time.Time         `json:"at"` // by the clock of Host
	Host     string            `json:"host"`
	Snapshot object.SnapshotID `json:"snapshot"`
}

func (c IdentityCheck) endedAt() time.Time { return c.At }
func (c IdentityCheck) succeeded() bool    { return true }

func (c IdentityCheck) withHost(host string) IdentityCheck {
	c.Host = host
	return c
}

func (c IdentityCheck) isPlausible() bool {
	_, err := object.ParseSnapshotID(string(c.Snapshot))
	return err == nil && c.At.Unix() > 0 && trust.ValidateHost(c.Host) == nil
}

func (m Marks) identityChecks() history[IdentityCheck] {
	return history[IdentityCheck]{m.docs, object.CoordinationPrefix + "identities/", "identity-checks"}
}

// PutIdentityCheck adds a check to the history of this machine's key.
func (m Marks) PutIdentityCheck(ctx context.Context, c IdentityCheck) error {
	c.At = c.At.UTC()
	if err := m.identityChecks().add(ctx, c); err != nil {
		return fmt.Errorf("record the check of the identity: %w", err)
	}
	return nil
}

// LastIdentityCheck returns the newest check that counts, by the rules of Drills; zero if there is none.
func (m Marks) LastIdentityCheck(ctx context.Context) (IdentityCheck, error) {
	all, err := m.identityChecks().read(ctx)
	if len(all) == 0 {
		return IdentityCheck{}, err
	}
	return all[0], nil
}
