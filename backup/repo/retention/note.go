package retention

import (
	"context"
	"slices"
	"time"
	"unicode/utf8"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/trust"
)

const (
	keepKind   = "keep"
	keepFormat = 1

	// KeepNoteMax is the most characters of a note.
	KeepNoteMax = 200
)

type keepNote struct {
	Note string `json:"note"`
}

// KeepsInForce returns one keep for each backup that is kept now, the newest backup first. It has the end of the
// backup's longest keep, and the newest note.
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
	if err != nil || object.Unseal(keepKind, keepFormat, doc, &n) != nil || utf8.RuneCountInString(n.Note) > KeepNoteMax {
		return "", nil
	}
	judge := &object.Documents{Cluster: d.Cluster, Trust: &trust.Policy{Ring: new(trust.Ring)}}
	v, _ := judge.Judge(ctx, trust.Host, k.key, doc, k.At)
	if v.State == trust.Forged || v.Key != k.Signed.Key {
		return "", nil
	}
	return n.Note, doc
}
