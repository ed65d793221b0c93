package coord

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
)

const (
	auditFormat = 1
	// Bounds of an entry, which can have any content.
	maxAuditWords = 32
	maxAuditDoc   = 32 << 10
)

// An AuditEntry is one run of a command. It has no free text, so it cannot hold a secret by accident.
type AuditEntry struct {
	// ID has the time at which the command ended, by the clock of Host.
	ID      object.SnapshotID `json:"id"`
	Started time.Time         `json:"started"`
	Host    string            `json:"host"`
	User    string            `json:"user"`
	// SudoUser is $SUDO_USER, which the user can set to anything.
	SudoUser string `json:"sudo_user,omitempty"`
	Command  string `json:"command"` // as in "member remove"
	// Subjects are the members, hosts and plans that the command named.
	Subjects []string `json:"subjects,omitempty"`
	Flags    []string `json:"flags,omitempty"` // their names, without values
	Exit     int      `json:"exit"`
	Steward  string   `json:"steward"` // the program's version
}

var (
	auditNameForm = regexp.MustCompile(`^[!-~]{1,253}$`)
	commandForm   = regexp.MustCompile(`^[a-z][a-z0-9 -]{0,63}$`)
	notInName     = regexp.MustCompile(`[^!-~]`)
)

// asName returns a text as one word of printable ASCII.
func asName(text string) string {
	text = notInName.ReplaceAllString(text, "?")
	return text[:min(len(text), 253)]
}

func (e AuditEntry) isPlausible() bool {
	names := slices.Concat(e.Subjects, e.Flags, []string{e.Host, e.User, e.Steward})
	if e.SudoUser != "" {
		names = append(names, e.SudoUser)
	}
	return commandForm.MatchString(e.Command) &&
		len(e.Subjects) <= maxAuditWords && len(e.Flags) <= maxAuditWords &&
		e.Exit >= 0 && e.Exit <= 255 && e.Started.Unix() > 0 &&
		!slices.ContainsFunc(names, func(name string) bool { return !auditNameForm.MatchString(name) })
}

func auditKey(id object.SnapshotID) string {
	return object.AuditPrefix + id.Time().Format("2006-01") + "/" + string(id) + ".json"
}

// AppendAudit stores an entry of a command that ended at a time, with the store's Object Lock. Without a
// signer, the entry is not signed.
func AppendAudit(ctx context.Context, docs *object.Documents, e AuditEntry, ended time.Time, by *trust.Signer,
) error {
	e.ID, e.Started = object.NewSnapshotID(ended), e.Started.UTC().Truncate(time.Millisecond)
	e.Host, e.User, e.SudoUser = asName(e.Host), asName(e.User), asName(e.SudoUser)
	e.Steward = asName(e.Steward)
	e.Subjects = e.Subjects[:min(len(e.Subjects), maxAuditWords)]
	e.Flags = e.Flags[:min(len(e.Flags), maxAuditWords)]
	if !e.isPlausible() {
		return fmt.Errorf("invalid audit entry %+v", e)
	}
	key := auditKey(e.ID)
	doc, err := object.Seal("audit", auditFormat, e)
	if err == nil && by != nil {
		doc, err = docs.Sign(key, doc, by)
	}
	if err == nil {
		_, err = docs.Write(ctx, key, doc, store.PutOptions{IfAbsent: true, Retain: true})
	}
	return err
}

// auditReaders is how many entries are read at once.
const auditReaders = 16

// An AuditRecord is an entry as a reader finds it.
type AuditRecord struct {
	Key string `json:"key"`
	// Time is when the command ended, but never long after Stored, which is by the store's clock.
	Time   time.Time `json:"time"`
	Stored time.Time `json:"stored"`
	// Entry is nil if the object is damaged or cannot be read.
	Entry  *AuditEntry   `json:"entry,omitempty"`
	Signed trust.Verdict `json:"signed,omitzero"`
	// Problem is why the entry must not be believed; "" if nothing but Signed is known.
	Problem string `json:"problem,omitempty"`
	// Unreadable is set if the store did not return the entry, which may be intact.
	Unreadable bool `json:"unreadable,omitempty"`
}

// An AuditLog is the newest part of an audit log.
type AuditLog struct {
	Records []AuditRecord `json:"entries"` // the newest first
	Older   int           `json:"older"`   // entries that were not read
	Strange int           `json:"strange"` // objects among the entries that have other names
}

type listedAuditEntry = object.Named[object.SnapshotID]

func credibleTime(n listedAuditEntry) time.Time { return object.CredibleTime(n.ID, n.Modified) }

// ReadAudit returns the newest entries, whoever signed them. Its memory depends only on last. docs needs a
// policy.
func ReadAudit(ctx context.Context, docs *object.Documents, last int) (*AuditLog, error) {
	log := &AuditLog{Records: []AuditRecord{}}
	var listed []listedAuditEntry
	dropOlder := func() {
		slices.SortFunc(listed, func(a, b listedAuditEntry) int {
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
		if err != nil || auditKey(id) != info.Key {
			log.Strange++
			continue
		}
		if listed = append(listed, listedAuditEntry{ID: id, Info: info}); len(listed) > 2*last {
			dropOlder()
		}
	}
	dropOlder()
	log.Records = make([]AuditRecord, len(listed))
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(auditReaders)
	for i, n := range listed {
		g.Go(func() (err error) {
			log.Records[i], err = readAuditRecord(ctx, docs, n)
			return err
		})
	}
	return log, g.Wait()
}

func readAuditRecord(ctx context.Context, docs *object.Documents, n listedAuditEntry) (AuditRecord, error) {
	r := AuditRecord{Key: n.Key, Time: credibleTime(n), Stored: n.Modified.UTC()}
	if n.Size > maxAuditDoc {
		r.Problem = "too large for an entry"
		return r, nil
	}
	doc, err := docs.Read(ctx, n.Key)
	if err != nil && (!object.Unusable(err) || errors.Is(err, store.Denied)) {
		return r, fmt.Errorf("read the audit log: %w", err)
	}
	var e AuditEntry
	if err == nil {
		err = object.Unseal("audit", auditFormat, doc, &e)
	}
	if err == nil && (e.ID != n.ID || !e.isPlausible()) {
		err = object.ErrDamaged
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
