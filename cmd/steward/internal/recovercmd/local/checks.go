package local

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"etcd-steward/backup/point"
	"etcd-steward/backup/repo/object"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/cmd/steward/internal/plancmd"
	"etcd-steward/cmd/steward/internal/source"
	"etcd-steward/internal/term"
	"etcd-steward/restore/install"
	"etcd-steward/restore/planner"
)

// checkKit reads this machine's node kit, and checks that its programs are installed.
func (j *job) checkKit(ctx context.Context) (Outcome, error) {
	words := slices.Concat([]string{"restore", "kit", "--dry-run", "--set-aside"}, j.KitFlags)
	err := j.execute(ctx, io.Discard, j.Call.Inherit(words))
	if _, isIncomplete := errors.AsType[*install.UnmappedHostsError](err); isIncomplete {
		return Outcome{}, nil // the restore asks for the rest
	}
	if errors.Is(err, planner.ErrNoKit) && slices.Contains(j.KitFlags, OthersStay) {
		return Outcome{NoKit: true}, nil
	}
	return Outcome{}, err
}

// OthersStay is the flag of `steward restore kit` for a successor.
const OthersStay = "--others-stay"

func (j *job) probeLock(ctx context.Context) (Outcome, error) {
	s, err := j.Session()
	if err != nil {
		return Outcome{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, storeWithin)
	defer cancel()
	plans, err := plancmd.Open(ctx, s.Silent())
	return Outcome{NoLock: err == nil && plans.Store.CheckLock(ctx) != nil}, err
}

// A Point is what a person can say of a [point.Point]. Unlike that, it can be sent with empty fields.
type Point struct {
	ID       object.SnapshotID `json:"id,omitempty"`
	Revision object.Revision   `json:"revision,omitempty"`
	Time     time.Time         `json:"time,omitzero"`
}

// findPoint describes a restore point. Only for a time does it read data, and need secrets.
func (j *job) findPoint(ctx context.Context) (Outcome, error) {
	s, err := j.Session()
	if err != nil {
		return Outcome{}, err
	}
	s.TypedIdentities = j.secrets.Identities
	text, err := DescribePoint(ctx, s, point.Point{ID: j.At.ID, Revision: j.At.Revision, Time: j.At.Time})
	return Outcome{Point: text}, err
}

// LocatePoint finds a restore point, and asks nothing.
func LocatePoint(ctx context.Context, s *command.Session, asked point.Point) (*point.Located, error) {
	identities, err := s.Identities()
	if err != nil {
		return nil, err
	}
	src, err := source.Choose(ctx, s, *source.Read(asked))
	if err != nil {
		return nil, err
	}
	return point.Locate(ctx, src.Repo, src.Point, point.Options{Identities: identities})
}

// DescribePoint returns an error if a restore point does not exist.
func DescribePoint(ctx context.Context, s *command.Session, asked point.Point) (string, error) {
	at, err := LocatePoint(ctx, s, asked)
	if err != nil {
		return "", err
	}
	text := fmt.Sprintf("revision %d", at.Revision)
	if !at.AsOf.IsZero() {
		text += ", as of " + term.Time(at.AsOf)
	}
	return text, nil
}
