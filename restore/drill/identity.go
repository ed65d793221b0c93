package drill

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"filippo.io/age"

	"etcd-steward/backup/damage"
	"etcd-steward/backup/envelope"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

// OpenNewest proves that identities decrypt the newest backup, and the first and the last segment that follow
// it. It reads only their beginnings, and writes nothing. If no identity matches, the error is fail.Wanting.
func OpenNewest(ctx context.Context, r *repo.Repo, ids []age.Identity) (*object.Manifest, error) {
	l, err := point.Locate(ctx, r, point.Point{}, point.Options{Identities: ids, KeepSnapshot: true})
	if err != nil {
		return nil, err
	}
	m := l.Snapshot
	if !m.Object.Encrypted() {
		return m, nil
	}
	if err := l.NeedIdentity(ids); err != nil {
		return nil, err
	}
	data, err := r.Data(ctx, m, 0, min(m.Object.Size, headMax))
	if err == nil {
		err = decryptHead(data, ids)
	}
	if err != nil {
		return nil, explainIdentity(ctx, fmt.Errorf("backup %s, which is encrypted to %s: %w", m.ID,
			strings.Join(m.Object.Recipients, ", "), err))
	}
	var ends []object.Segment
	if n := len(l.Segments); n > 0 {
		ends = append(l.Segments[:min(1, n-1):min(1, n-1)], l.Segments[n-1])
	}
	for _, s := range ends {
		if !s.Encrypted {
			continue
		}
		data, err := r.Store().Get(ctx, s.Key, 0, min(s.Size, headMax))
		if err == nil {
			err = decryptHead(data, ids)
		}
		if err != nil {
			return nil, explainIdentity(ctx, fmt.Errorf("the change log at revision %d: %w", s.Last, err))
		}
	}
	return m, nil
}

// headMax holds the header of age and its first chunk of 64 KiB.
const headMax = 256 << 10

// decryptHead decrypts and authenticates the first chunk of an object, and closes it.
func decryptHead(object io.ReadCloser, ids []age.Identity) error {
	head, err := io.ReadAll(io.LimitReader(object, headMax))
	if err := errors.Join(err, object.Close()); err != nil {
		return err
	}
	plain, err := age.Decrypt(bytes.NewReader(head), ids...)
	if _, ok := errors.AsType[*age.NoIdentityMatchError](err); ok {
		return envelope.ErrNoIdentity
	}
	if err == nil {
		_, err = io.ReadFull(plain, make([]byte, 1))
	}
	if err != nil {
		return fail.Hint(fmt.Errorf("decrypt: %w", err), hint.F("check the backup: {steward backup verify}"))
	}
	return nil
}

func explainIdentity(ctx context.Context, err error) error {
	if errors.Is(err, envelope.ErrNoIdentity) {
		return fail.New(fail.Wanting, err,
			hint.F("try your other identities; if the right one is lost, configure a new recipient on the masters and take a backup now: {steward backup create}"))
	}
	return damage.Wanting(ctx, err)
}
