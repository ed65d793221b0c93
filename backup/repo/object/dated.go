package object

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"etcd-steward/backup/store"
)

// ReadDated is ReadVersion for documents that are polled: on S3 it takes one request. now is the time of the
// store's answer; zero if it is unknown.
func (d *Documents) ReadDated(ctx context.Context, key string) (doc []byte, info store.Info, now time.Time,
	err error,
) {
	got, err := store.GetDated(ctx, d.Store, key)
	d.noteWithheld(key, err)
	switch {
	case errors.Is(err, store.NotFound):
		return nil, info, now, nil
	case err != nil && !errors.Is(err, store.Unreadable):
		return nil, info, now, fmt.Errorf("read %s: %w", key, err)
	case got != nil:
		doc, err = io.ReadAll(io.LimitReader(got, MaxDocument+1))
		if errors.Join(err, got.Close()) == nil {
			return doc, got.Info, got.Now, d.CheckVersion(ctx, key, doc, got.Info.Modified)
		}
	}
	doc, info, err = d.ReadVersion(ctx, key)
	return doc, info, now, err
}
