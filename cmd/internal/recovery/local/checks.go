package local

import (
	"context"
	"errors"
	"fmt"
	"time"

	"etcd-steward/backup/point"
	"etcd-steward/backup/repo/object"
	"etcd-steward/cmd/internal/operation/plans"
	"etcd-steward/cmd/internal/operation/restores"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/internal/session/source"
	"etcd-steward/internal/term"
	"etcd-steward/restore/install"
	"etcd-steward/restore/planner"
)

// checkKit reads this machine's node kit, and checks that its programs are installed.
func (j *job) checkKit(ctx context.Context) (Outcome, error) {
	o := j.Kit
	o.SetAside = true
	err := j.dryRun(ctx, j.kit(o))
	if _, isIncomplete := errors.AsType[*install.UnmappedHostsError](err); isIncomplete {
		return Outcome{}, nil // the restore asks for the rest
	}
	if errors.Is(err, planner.ErrNoKit) && o.OthersStay {
		return Outcome{NoKit: true}, nil
	}
	return Outcome{}, err
}

func (j *job) probeLock(ctx context.Context) (Outcome, error) {
	s, err := j.Session()
	if err != nil {
		return Outcome{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, storeWithin)
	defer cancel()
	all, err := plans.Open(ctx, s.Silent())
	return Outcome{NoLock: err == nil && all.Store.CheckLock(ctx) != nil}, err
}

// A Rewind is a restore that a person has asked for. Unlike a [point.Point], it can be sent with empty
// fields.
type Rewind struct {
	ID       object.SnapshotID `json:"id,omitempty"`
	Revision object.Revision   `json:"revision,omitempty"`
	Time     time.Time         `json:"time,omitzero"`
	Timeline object.Timeline   `json:"timeline,omitzero"`
	// IsNamed is that of [source.Request].
	IsNamed bool   `json:"named,omitempty"`
	File    string `json:"file,omitempty"`
	// Map has the members' new names and addresses, and Gone their old machines.
	Map  []string `json:"map,omitempty"`
	Gone []string `json:"gone,omitempty"`
}

func (r Rewind) point() restores.Point {
	return restores.Point{
		At:      point.Point{ID: r.ID, Revision: r.Revision, Time: r.Time, Timeline: r.Timeline},
		IsNamed: r.IsNamed, File: source.File{Name: r.File},
	}
}

// Flags returns those of `steward restore plan` that ask for the same.
func (r Rewind) Flags() []session.Flag {
	var revision, moment, timeline string
	if r.Timeline.Cut != 0 {
		timeline = r.Timeline.String()
	}
	switch {
	case r.Revision == object.RevisionMax, r.IsNamed && r.Revision == 0 && r.ID == "":
		revision = string(point.Newest)
	case r.Revision != 0:
		revision = fmt.Sprint(r.Revision)
	}
	if !r.Time.IsZero() { // a master may be in another zone
		moment = r.Time.UTC().Format(time.RFC3339Nano)
	}
	return []session.Flag{
		session.Valued("to-revision", revision), session.Valued("id", string(r.ID)), session.Valued("from-file", r.File),
		session.Valued("to-time", moment), session.Valued("timeline", timeline), session.Valued("map", r.Map...),
		session.Valued("gone", r.Gone...),
	}
}

// findPoint describes a restore point. Only for a time does it read data, and need secrets.
func (j *job) findPoint(ctx context.Context) (Outcome, error) {
	s, err := j.Session()
	if err != nil {
		return Outcome{}, err
	}
	s.TypedIdentities = j.secrets.Identities
	text, err := DescribePoint(ctx, s, j.Rewind.point().At)
	return Outcome{Point: text}, err
}

// LocatePoint finds a restore point, and asks nothing.
func LocatePoint(ctx context.Context, s *session.Session, asked point.Point) (*point.Located, error) {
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
func DescribePoint(ctx context.Context, s *session.Session, asked point.Point) (string, error) {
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
