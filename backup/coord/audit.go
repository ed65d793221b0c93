package coord

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"time"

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
	return commandForm.MatchString(e.Command) && len(e.Subjects) <= maxAuditWords && len(e.Flags) <= maxAuditWords &&
		e.Exit >= 0 && e.Exit <= 255 && e.Started.Unix() > 0 &&
		!slices.ContainsFunc(names, func(name string) bool { return !auditNameForm.MatchString(name) })
}

func auditKey(id object.SnapshotID) string {
	return object.AuditPrefix + id.Time().Format("2006-01") + "/" + string(id) + ".json"
}

// AppendAudit stores an entry of a command that ended at a time, with the store's Object Lock. Without a signer,
// the entry is not signed.
func AppendAudit(ctx context.Context, docs *object.Documents, e AuditEntry, ended time.Time, by *trust.Signer) error {
	e.ID, e.Started = object.NewSnapshotID(ended), e.Started.UTC().Truncate(time.Millisecond)
	e.Host, e.User, e.SudoUser = asName(e.Host), asName(e.User), asName(e.SudoUser)
	e.Steward = asName(e.Steward)
	e.Subjects, e.Flags = e.Subjects[:min(len(e.Subjects), maxAuditWords)], e.Flags[:min(len(e.Flags), maxAuditWords)]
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
