package coord

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
)

// VerifiedPrefix has the results of verifications.
const (
	VerifiedPrefix     = object.CoordinationPrefix + "verified/"
	verificationFormat = 1
)

// Levels of a verification. Each includes the previous ones.
const (
	LevelBytes    = "bytes"    // every stored byte hashed
	LevelDatabase = "database" // decrypted, decompressed, opened, its HashKV compared
	LevelDeep     = "deep"     // booted in a scratch etcd and read back
)

// Verification is one check of one backup. It is a note for people and schedules, not a proof.
type Verification struct {
	ID      object.SnapshotID `json:"id"`
	Level   string            `json:"level"`
	OK      bool              `json:"ok"`
	Problem string            `json:"problem,omitempty"` // why not OK
	At      time.Time         `json:"at"`                // end of the check, by the clock of Host
	Host    string            `json:"host"`
	Seconds float64           `json:"seconds"`
	// RestoreSeconds is the time until the scratch etcd of a deep verification answered.
	RestoreSeconds float64 `json:"restore_seconds,omitempty"`
	// Signed is who signed the check; nil in the store, and in a repository without signatures.
	Signed *trust.Verdict `json:"signed,omitempty"`
}

// verifiedMark is coordination/verified/<ulid>.json: the last check of every level and host, sorted by level.
// Each check has the signature of its host, as several hosts write the document.
type verifiedMark struct {
	ID     object.SnapshotID `json:"id"`
	Checks []signedCheck     `json:"checks"`
}

type signedCheck struct {
	Verification
	Signature string `json:"signature,omitempty"`
}

// signer returns the text of the key that signed the check.
func (c signedCheck) signer() string {
	key, _, _ := strings.Cut(c.Signature, " ")
	return key
}

// misread reports whether a program from before signatures has called a manifest damaged only because it does
// not know a field or a format. Every reader of the manifest notices itself if it really is invalid.
func (c signedCheck) misread() bool {
	return c.Signature == "" && (strings.Contains(c.Problem, `json: unknown field "`) ||
		strings.Contains(c.Problem, object.ErrNewerFormat.Error()))
}

// VerifiedKey returns the name of a backup's verifications.
func VerifiedKey(id object.SnapshotID) string { return VerifiedPrefix + string(id) + ".json" }

// ParseVerifiedKey is the inverse of VerifiedKey.
func ParseVerifiedKey(key string) (object.SnapshotID, error) {
	return object.ParseDocumentKey(key, VerifiedPrefix, object.ParseSnapshotID, VerifiedKey)
}

// Proves reports whether a verified backup can replace others (package retention): its database was opened
// without problems.
func (v *Verification) Proves() bool {
	return v != nil && v.OK && levelRank(v.Level) >= levelRank(LevelDatabase)
}

func levelRank(level string) int {
	return slices.Index([]string{LevelBytes, LevelDatabase, LevelDeep}, level)
}

// readsPast reports whether a store is read in its oldest versions. Checks of those are not recorded, whether
// they pass or fail: they say nothing about the current objects.
func readsPast(docs *object.Documents) bool { return store.ReadsOldest(docs.Store) }

// PutVerification records a check. Marks are overwritten without a condition. If two are written at the same
// time, one is lost, and the next run verifies the backup again.
func (m Marks) PutVerification(ctx context.Context, v Verification) error {
	if _, err := object.ParseSnapshotID(string(v.ID)); err != nil {
		return err
	}
	if levelRank(v.Level) < 0 || v.At.IsZero() || v.OK == (v.Problem != "") {
		return fmt.Errorf("record the verification of %s: level %q, ok %t, problem %q, at %v", v.ID, v.Level,
			v.OK, v.Problem, v.At)
	}
	if readsPast(m.docs) {
		return nil
	}
	v.At = v.At.UTC()
	v.Problem, v.Signed = strings.ToValidUTF8(v.Problem, "?"), nil
	v.Seconds, v.RestoreSeconds = milliseconds(v.Seconds), milliseconds(v.RestoreSeconds)
	mark, err := m.checks(ctx, v.ID)
	if err != nil && !errors.Is(err, object.ErrDamaged) { // a damaged mark is replaced
		return fmt.Errorf("record the verification of %s: %w", v.ID, err)
	}
	signed, err := m.signCheck(v)
	if err != nil {
		return err
	}
	mark = slices.DeleteFunc(mark, func(o signedCheck) bool {
		return o.Level == v.Level && (o.Signature == "" || o.signer() == signed.signer())
	})
	mark = append(mark[max(0, len(mark)+1-checksMax):], signed)
	slices.SortStableFunc(mark, func(a, b signedCheck) int { return levelRank(a.Level) - levelRank(b.Level) })
	doc, err := object.Seal("verification", verificationFormat, verifiedMark{ID: v.ID, Checks: mark})
	if err != nil {
		return err
	}
	if _, err := m.docs.Write(ctx, VerifiedKey(v.ID), doc, store.PutOptions{}); err != nil {
		return fmt.Errorf("record the verification of %s: %w", v.ID, err)
	}
	return nil
}

// Verification returns the standingCheck of a backup; false if there is none by a host whose verifications
// count, or if the mark is damaged.
func (m Marks) Verification(ctx context.Context, id object.SnapshotID) (Verification, bool, error) {
	mark, err := m.checks(ctx, id)
	if errors.Is(err, object.ErrDamaged) || errors.Is(err, object.ErrNewerFormat) {
		return Verification{}, false, nil
	}
	if err != nil {
		return Verification{}, false, fmt.Errorf("read the verified mark of %s: %w", id, err)
	}
	var checks []Verification
	for _, c := range mark {
		if c.misread() {
			continue
		}
		if v, ok := m.judgeCheck(ctx, c); ok {
			checks = append(checks, v)
		}
	}
	return standingCheck(checks), len(checks) > 0, nil
}

// standingCheck combines the last checks of all levels. A failure stands until a later check of the same or a
// higher level succeeds. Otherwise, the successful check of the highest level stands.
func standingCheck(checks []Verification) Verification {
	var out Verification
	for _, v := range checks {
		if v.OK && (!out.OK || levelRank(v.Level) > levelRank(out.Level)) {
			out = v
		}
	}
	var standing Verification
	for _, bad := range checks {
		cured := slices.ContainsFunc(checks, func(v Verification) bool {
			return v.OK && levelRank(v.Level) >= levelRank(bad.Level) && v.At.After(bad.At)
		})
		if !bad.OK && !cured && bad.At.After(standing.At) {
			standing = bad
		}
	}
	if !standing.At.IsZero() || !out.OK {
		return standing
	}
	return out
}

// checks returns all checks of a backup's mark, whoever signed them.
func (m Marks) checks(ctx context.Context, id object.SnapshotID) ([]signedCheck, error) {
	doc, err := m.docs.Read(ctx, VerifiedKey(id))
	if errors.Is(err, store.NotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	var mark verifiedMark
	if err := object.Unseal("verification", verificationFormat, doc, &mark); err != nil {
		return nil, err
	}
	if len(mark.Checks) > checksMax {
		return nil, fmt.Errorf("%w: %d checks, more than %d", object.ErrDamaged, len(mark.Checks), checksMax)
	}
	for _, v := range mark.Checks {
		if mark.ID != id || v.ID != id || levelRank(v.Level) < 0 || v.At.IsZero() {
			return nil, fmt.Errorf("%w: invalid check of backup %s", object.ErrDamaged, v.ID)
		}
	}
	return mark.Checks, nil
}

// checksMax is three levels of ten hosts.
const checksMax = 30

// checkText returns what the signature of a check covers: the mark's key with the cluster's name, and the
// check as compact JSON without its signature, each with a newline.
func (m Marks) checkText(v Verification) ([]byte, error) {
	v.Signed = nil
	var out bytes.Buffer
	out.WriteString(m.docs.SignedKey(VerifiedKey(v.ID)) + "\n")
	enc := json.NewEncoder(&out)
	enc.SetEscapeHTML(false) // as jq writes it
	err := enc.Encode(v)
	return out.Bytes(), err
}

// milliseconds rounds a duration, so that all JSON encoders write the same text.
func milliseconds(s float64) float64 { return math.Round(s*1000) / 1000 }

func (m Marks) signCheck(v Verification) (signedCheck, error) {
	out := signedCheck{Verification: v}
	if m.docs.Trust == nil {
		return out, nil
	}
	text, err := m.checkText(v)
	if err != nil {
		return out, err
	}
	s, err := m.docs.Trust.Signer()
	if err != nil {
		return out, fmt.Errorf("sign the verification of %s: %w", v.ID, err)
	}
	out.Signature = s.Sign(text).String()
	return out, nil
}

// judgeCheck returns a check with its signer, and whether it counts.
func (m Marks) judgeCheck(ctx context.Context, c signedCheck) (Verification, bool) {
	v := c.Verification
	if v.Signed = nil; m.docs.Trust == nil {
		return v, true
	}
	key := VerifiedKey(v.ID)
	verdict := trust.Verdict{State: trust.Forged}
	if text, err := m.checkText(v); err == nil {
		verdict, _ = m.docs.JudgeText(ctx, trust.Verifier, key, text, c.Signature, time.Time{})
	}
	v.Signed = &verdict
	return v, m.docs.Believes(key, verdict)
}
