package coord

import (
	"context"
	"crypto/rand"
	"time"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
)

// storeTime returns the time by the store's clock: that of a small object that it writes.
func storeTime(ctx context.Context, docs *object.Documents) (time.Time, error) {
	doc, err := object.Seal("clock", leaseFormat, struct {
		Nonce string `json:"nonce"`
	}{rand.Text()})
	if err != nil {
		return time.Time{}, err
	}
	if _, err := docs.Write(ctx, clockKey, doc, store.PutOptions{}); err != nil {
		return time.Time{}, err
	}
	info, err := docs.Store.Head(ctx, clockKey)
	return info.Modified, err
}

// ClockSkew returns how far this machine's clock is at least ahead of the store's; negative if it is behind.
// The time that the requests take never counts as skew.
func ClockSkew(ctx context.Context, st store.Store) (time.Duration, error) {
	before := time.Now()
	there, err := storeTime(ctx, &object.Documents{Store: st})
	if err != nil {
		return 0, err
	}
	const resolution = time.Second // of S3's times
	return max(0, before.Sub(there)-resolution) + min(0, time.Since(there)), nil
}
