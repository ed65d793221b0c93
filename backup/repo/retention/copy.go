package retention

import (
	"context"
	"fmt"
	"slices"
	"time"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
)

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
