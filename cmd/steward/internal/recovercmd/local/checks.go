package local

import (
	"context"
	"fmt"
	"io"
	"slices"

	"etcd-steward/backup/point"
	"etcd-steward/cmd/steward/internal/source"
	"etcd-steward/internal/term"
)

// checkKit reads this machine's node kit, and checks that its programs are installed.
func (j *job) checkKit(ctx context.Context) error {
	words := slices.Concat([]string{"restore", "kit", "--dry-run"}, j.KitFlags, j.clearPackaged(ctx))
	return j.execute(ctx, io.Discard, j.Call.Inherit(words))
}

// findPoint describes a restore point. It reads no data, and so needs no secret.
func (j *job) findPoint(ctx context.Context) (Outcome, error) {
	s, err := j.Session()
	if err != nil {
		return Outcome{}, err
	}
	src, err := source.Choose(ctx, s, *source.Read(j.At))
	if err != nil {
		return Outcome{}, err
	}
	at, err := point.Locate(ctx, src.Repo, src.Point, point.Options{})
	if err != nil {
		return Outcome{}, err
	}
	text := fmt.Sprintf("revision %d", at.Revision)
	if !at.AsOf.IsZero() {
		text += ", as of " + term.Time(at.AsOf)
	}
	return Outcome{Point: text}, nil
}
