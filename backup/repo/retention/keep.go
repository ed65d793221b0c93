package retention

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"time"
	"unicode/utf8"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
)

const (
	// keepPrefix matches two patterns of the released policies: masters write and read coordination/*, and
	// only janitors delete */snapshots/*. Released programs expect any kind of document below coordination/.
	keepPrefix     = object.CoordinationPrefix + "snapshots/"
	keepTimeLayout = "20060102T150405Z"
)

var keepNameForm = regexp.MustCompile(`^` + keepPrefix + `(\w{26})-(\w{16})-(\w{16})-([\w-]{128})\.json$`)

// A Keep asks that a backup stays until a time. Of several for one backup, the longest counts.
type Keep struct {
	ID    object.SnapshotID `json:"id"`
	Until time.Time         `json:"until"`
	At    time.Time         `json:"at"` // when it was signed
	// Only KeepsInForce reads the note. NoteLost reports that the note was overwritten, or cannot be read.
	Note     string        `json:"note,omitempty"`
	NoteLost bool          `json:"note_lost,omitempty"`
	Signed   trust.Verdict `json:"signed"`

	key string
}

// stem returns the part of the object's name that the signature covers.
func (k Keep) stem() string {
	until, at := k.Until.UTC().Format(keepTimeLayout), k.At.UTC().Format(keepTimeLayout)
	return keepPrefix + string(k.ID) + "-" + until + "-" + at
}

func (k Keep) signedText(d *object.Documents) []byte { return []byte(d.SignedKey(k.stem()) + "\n") }

// PutKeep signs and stores a keep. It shortens no other one.
func PutKeep(ctx context.Context, d *object.Documents, k Keep) error {
	signer, err := d.Trust.Signer()
	if err != nil {
		return err
	}
	s := signer.Sign(k.signedText(d))
	key := k.stem() + "-" + base64.RawURLEncoding.EncodeToString(append(s.Key[:], s.Bytes[:]...)) + ".json"
	doc, err := d.Seal(key, keepKind, keepFormat, keepNote{k.Note})
	if err == nil {
		_, err = d.Write(ctx, key, doc, store.PutOptions{})
	}
	return err
}

// Keeps are stored keeps with a valid signature of any key, by backup and then by their end.
type Keeps []Keep

// ListKeeps returns the keeps of one backup, or with "" of all. It reads no object.
func ListKeeps(ctx context.Context, d *object.Documents, id object.SnapshotID) (all Keeps, _ error) {
	for info, err := range d.Store.List(ctx, keepPrefix+string(id), "") {
		if err != nil {
			return nil, fmt.Errorf("list the kept backups: %w", err)
		}
		if k, ok := parseKeepKey(d, info.Key); ok {
			all = append(all, k)
		}
	}
	return all, nil
}

func parseKeepKey(d *object.Documents, key string) (k Keep, ok bool) {
	m := keepNameForm.FindStringSubmatch(key)
	if m == nil {
		return k, false
	}
	var errs [3]error
	k.ID, errs[0] = object.ParseSnapshotID(m[1])
	k.Until, errs[1] = time.Parse(keepTimeLayout, m[2])
	k.At, errs[2] = time.Parse(keepTimeLayout, m[3])
	proof, err := base64.RawURLEncoding.DecodeString(m[4])
	if errors.Join(err, errors.Join(errs[:]...)) != nil {
		return k, false
	}
	ring := new(trust.Ring)
	if d.Trust != nil {
		ring = d.Trust.Ring
	}
	// A revocation is compared with the signed dates: overwriting or copying changes the store's time.
	signed := slices.MaxFunc([]time.Time{k.At, k.ID.Time()}, time.Time.Compare)
	k.key, k.Signed = key, ring.Judge(trust.Host, k.signedText(d),
		trust.Signature{Key: trust.Key(proof[:32]), Bytes: [64]byte(proof[32:])}, signed)
	return k, k.Signed.State != trust.Forged
}

// counts reports whether a trusted host has signed the keep. Otherwise commands name it as ignored.
func (k Keep) counts(d *object.Documents) bool {
	if k.isOfGuess() {
		return false
	}
	trusted := d.Trust.Obeys(k.Signed)
	if !trusted {
		d.Ignore(k.key, k.Signed)
	}
	return trusted
}

// Longest returns the longest keep that counts, for each backup that has one. It may have ended.
func (all Keeps) Longest(d *object.Documents) map[object.SnapshotID]Keep {
	longest := map[object.SnapshotID]Keep{}
	for _, k := range all {
		if k.counts(d) && k.Until.After(longest[k.ID].Until) {
			longest[k.ID] = k
		}
	}
	return longest
}

// Ends returns when those keeps end, or have ended.
func (all Keeps) Ends(d *object.Documents) map[object.SnapshotID]time.Time {
	ends := map[object.SnapshotID]time.Time{}
	for id, k := range all.Longest(d) {
		ends[id] = k.Until
	}
	return ends
}

// Delete removes the keeps from the store.
func (all Keeps) Delete(ctx context.Context, d *object.Documents) error {
	for _, k := range all {
		if err := d.Store.Delete(ctx, k.key); err != nil {
			return err
		}
	}
	return nil
}

// ReleaseKeeps ends the keeps of a backup, whoever signed them, and reports whether it had any.
func ReleaseKeeps(ctx context.Context, d *object.Documents, id object.SnapshotID, now time.Time,
) (bool, error) {
	all, err := ListKeeps(ctx, d, id)
	if all = slices.DeleteFunc(all, func(k Keep) bool { return !k.Until.After(now) }); len(all) == 0 {
		return false, err
	}
	if err := all.Delete(ctx, d); err != nil {
		return false, err
	}
	_ = NoteRelease(ctx, d, id, now) // if a full store refuses it, the prune at worst asks for --allow-large
	return true, nil
}

// NoteRelease stores a keep that ends at once. It tells the next prune that this old backup is no sign of a
// mistyped policy, and that a file with a guessed date can go.
func NoteRelease(ctx context.Context, d *object.Documents, id object.SnapshotID, now time.Time) error {
	return PutKeep(ctx, d, Keep{ID: id, Until: now, At: now})
}

// IsRelease reports whether NoteRelease has stored the keep.
func (k Keep) IsRelease() bool { return k.ID != "" && k.Until.Equal(k.At) }

const (
	keepKind   = "keep"
	keepFormat = 1

	// KeepNoteMax is the most characters of a note.
	KeepNoteMax = 200
)

type keepNote struct {
	Note string `json:"note"`
}

// KeepsInForce returns one keep for each backup that is kept now, the newest backup first. It has the end of
// the backup's longest keep, and the newest note.
func KeepsInForce(ctx context.Context, d *object.Documents, now time.Time) (kept []Keep, _ error) {
	all, err := ListKeeps(ctx, d, "")
	for _, k := range slices.Backward(all) {
		if k.Until.After(now) && k.counts(d) && (kept == nil || kept[len(kept)-1].ID != k.ID) {
			kept = append(kept, k)
		}
	}
	slices.SortStableFunc(all, func(a, b Keep) int { return a.At.Compare(b.At) })
	for _, k := range all {
		i := slices.IndexFunc(kept, func(longest Keep) bool { return longest.ID == k.ID })
		if i < 0 || !k.Until.After(now) || !k.counts(d) {
			continue
		}
		if text, doc := k.readNote(ctx, d); text != "" || doc == nil && kept[i].Note == "" {
			kept[i].Note, kept[i].NoteLost = text, doc == nil
		}
	}
	return kept, err
}

// readNote returns the note and its document; nil unless the signer of the name has signed that too.
func (k Keep) readNote(ctx context.Context, d *object.Documents) (text string, doc []byte) {
	var n keepNote
	doc, err := d.Read(ctx, k.key)
	if err != nil || object.Unseal(keepKind, keepFormat, doc, &n) != nil ||
		utf8.RuneCountInString(n.Note) > KeepNoteMax {
		return "", nil
	}
	judge := &object.Documents{Cluster: d.Cluster, Trust: &trust.Policy{Ring: new(trust.Ring)}}
	v, _ := judge.Judge(ctx, trust.Host, k.key, doc, k.At)
	if v.State == trust.Forged || v.Key != k.Signed.Key {
		return "", nil
	}
	return n.Note, doc
}

// CopyKeeps gives another repository the running keeps of some backups, whoever signed them: the machine that
// prunes there judges them. With resign, this machine signs those of trusted hosts, as a rekey does.
func CopyKeeps(ctx context.Context, from, to *object.Documents, backups []repo.Entry, resign bool) error {
	all, err := ListKeeps(ctx, from, "")
	if len(all) == 0 {
		return err
	}
	there, err := ListKeeps(ctx, to, "")
	for _, k := range all {
		if err == nil && k.Until.After(time.Now()) &&
			slices.ContainsFunc(backups, func(e repo.Entry) bool { return e.ID == k.ID }) &&
			!slices.ContainsFunc(there, func(has Keep) bool { return has.key == k.key }) {
			err = k.copyTo(ctx, from, to, resign)
		}
	}
	if err != nil {
		return fmt.Errorf("copy the keeps of backups to %s: %w", to.Store, err)
	}
	return nil
}

func (k Keep) copyTo(ctx context.Context, from, to *object.Documents, resign bool) (err error) {
	var doc []byte
	if k.Note, doc = k.readNote(ctx, from); resign && k.Signed.State == trust.Trusted {
		// The original follows, since the machine that prunes there may trust only its signer.
		if err := PutKeep(ctx, to, k); err != nil {
			return err
		}
	}
	if doc == nil { // the name alone keeps the backup, and a verification of the copy must find no damage
		doc, err = object.Seal(keepKind, keepFormat, keepNote{})
	}
	if err == nil {
		_, err = to.Write(ctx, k.key, doc, store.PutOptions{})
	}
	return err
}

// untilReleased marks the keep of a file whose date is a guess.
var untilReleased = time.Date(9999, 1, 1, 0, 0, 0, 0, time.UTC)

// isOfGuess reports whether KeepGuesses has stored the keep. This release ignores it: it judges the date
// itself, which a later import can correct.
func (k Keep) isOfGuess() bool { return k.Until.Equal(untilReleased) }

// KeepGuesses keeps imported files from the prunes of releases up to 0.7, which take a guess for a date.
func KeepGuesses(ctx context.Context, d *object.Documents, files ...object.SnapshotID) error {
	if len(files) == 0 || d.Trust == nil || d.Trust.Signer == nil {
		return nil
	}
	all, err := ListKeeps(ctx, d, "")
	for _, id := range files {
		isDecided := func(k Keep) bool { return k.ID == id && (k.isOfGuess() || k.IsRelease()) }
		if err == nil && !slices.ContainsFunc(all, isDecided) {
			err = PutKeep(ctx, d, Keep{ID: id, At: time.Now(), Until: untilReleased, Note: "its date is a guess"})
		}
	}
	return err
}
