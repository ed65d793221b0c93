package backup

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/snapshot"
	"etcd-steward/backup/timeline"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/probe"
)

// A survey is what the members have said before a snapshot.
type survey struct {
	probe.Grouping
	view *probe.View
	// first is the member that numbers speak for, or the local one if only that may be backed up.
	first snapshot.Member
}

func (o *CreateOptions) surveyMembers(ctx context.Context) (survey, error) {
	v, err := o.Cluster.Look(ctx)
	if err != nil {
		return survey{}, err
	}
	if o.Cluster.Local {
		v = probe.WholeView(ctx, o.Cluster.Access, v)
	}
	probe.AddQuickHashes(ctx, o.Cluster.Access, v)
	return o.surveyOf(v)
}

func (o *CreateOptions) surveyOf(v *probe.View) (survey, error) {
	first, err := snapshot.Choose(v, o.Cluster.Local)
	return survey{probe.SidesOf(v), v, first}, err
}

// memberOf returns the member to back a side up from.
func (s survey) memberOf(side probe.Side, note string) (snapshot.Member, error) {
	if side.Has(s.first.ID) && note == "" {
		return s.first, nil
	}
	part := new(probe.View)
	for _, a := range side {
		answer := *a
		answer.Alarms = nil // whomever etcd blames, the data of each side is worth keeping
		part.Answers = append(part.Answers, answer)
	}
	m, err := snapshot.Choose(part, false)
	m.Note = cmp.Or(note, "it differs from most members, but continues the backups")
	return m, err
}

// errOtherHistory means that a snapshot was not stored, since another side may continue the stored history.
var errOtherHistory = errors.New("the member contradicts the backups")

// backUpSides stores the side that speaks for the cluster, and then the data of the others. Only a snapshot
// shows whether a side continues the stored history.
func (o *CreateOptions) backUpSides(ctx context.Context, past history) (m *object.Manifest, err error) {
	s := past.survey
	if o.Cluster.Local {
		if s.StateOf(s.first.ID) == probe.MemberDiverged && !o.Adopt {
			return nil, &variantError{s.first, s.first.Name + " has other data than " + s.namesOf(s.Sides[0])}
		}
		if m, err = o.backUp(ctx, s.first, past); err == nil && s.IsSplit() {
			kept := ""
			if s.IsTied() && s.Sides[0].Has(s.first.ID) { // nothing says that the local member is right
				kept = "; " + o.keepSide(ctx, s.Sides[1], past)
			}
			o.warn("%s has other data than %s%s", s.namesOf(s.Sides[1]), s.namesOf(s.Sides[0]), kept)
		}
		return m, err
	}
	if !s.IsSplit() {
		return o.backUpEither(ctx, past)
	}
	trial := past
	trial.mustContinue = true
	tried := false
	speaker := s.Speaker(func(side probe.Side) bool {
		member, unsuitable := s.memberOf(side, "")
		if unsuitable != nil {
			return true
		}
		m, err = o.backUp(ctx, member, trial)
		tried = !errors.Is(err, errOtherHistory)
		return !tried
	})
	if !tried {
		m, err = o.backUp(ctx, s.first, past)
	}
	for _, side := range s.Sides {
		if err == nil && !slices.Equal(side, speaker) {
			kept := o.keepSide(ctx, side, past)
			o.warn("%s has other data than %s; %s", s.namesOf(side), s.namesOf(speaker), kept)
		}
	}
	return m, err
}

// backUpEither asks a second member before it opens a break, unless new hashes have shown that both are
// alike.
func (o *CreateOptions) backUpEither(ctx context.Context, past history) (*object.Manifest, error) {
	s := past.survey
	others := slices.DeleteFunc(slices.Clone(s.Sides[0]), func(a *probe.Answer) bool {
		return a.MemberID == s.first.ID || !a.Quorum || a.Hash != nil && !s.view.Kept
	})
	second, none := s.memberOf(others, "a second opinion, since "+s.first.Name+" contradicts the backups")
	trial := past
	trial.mustContinue = none == nil
	m, err := o.backUp(ctx, s.first, trial)
	if errors.Is(err, errOtherHistory) {
		past.compareAll = true // any member may be the one that continues the backups
		return o.backUp(ctx, second, past)
	}
	return m, err
}

func (s survey) namesOf(side probe.Side) string {
	var names []string
	for _, a := range side {
		names = append(names, s.view.Agreed().NameOf(a.MemberID))
	}
	slices.Sort(names)
	return fmt.Sprintf("%s (revision %d)", strings.Join(names, ", "), side[0].Revision)
}

func (o *CreateOptions) warn(format string, args ...any) {
	if o.Differs != nil {
		o.Differs(fmt.Sprintf(format, args...))
	}
}

// keepSide stores the data of a side once, and says where it is. A failure does not fail the backup.
func (o *CreateOptions) keepSide(ctx context.Context, side probe.Side, past history) string {
	for _, a := range side {
		stored, ok := past.Catalog.NewestOf(variantID(object.ClusterID(a.ClusterID), a.MemberID))
		if ok {
			return fmt.Sprintf("its revision %d is kept as backup %s", stored.Revision, stored.ID)
		}
	}
	member, err := past.survey.memberOf(side, "to keep the data that differs")
	if err != nil {
		return "that data is not stored: " + err.Error()
	}
	m, err := o.storeVariant(ctx, member, past)
	if err != nil {
		return "that data is not stored: " + err.Error()
	}
	return "that data is kept as backup " + string(m.ID)
}

// A variant is a snapshot of a member that does not speak for its cluster. It is stored as a file that was
// imported and set aside. So it is never restored by default or joined with the change log, and no other
// backup is pruned for it.

// A variantError means that the member of a snapshot does not speak for its cluster.
type variantError struct {
	member snapshot.Member
	why    string
}

func (e *variantError) Error() string { return e.why }

// variantID stands for the cluster ID in the timelines of a member's variants.
func variantID(cluster object.ClusterID, member uint64) object.ClusterID {
	sum := sha256.Sum256(fmt.Appendf(nil, "variant %s %016x", cluster, member))
	return object.ClusterID(max(1, binary.BigEndian.Uint64(sum[:])))
}

// setAside stores a variant in place of the backup that was asked for.
func (o *CreateOptions) setAside(ctx context.Context, e *variantError, past history,
) (m *object.Manifest, err error) {
	_, stored := past.Catalog.NewestOf(variantID(e.member.ClusterID, e.member.ID))
	if !stored || !o.Scheduled {
		m, err = o.storeVariant(ctx, e.member, past)
	}
	if err != nil {
		return nil, err
	}
	if o.Scheduled {
		return nil, fail.Hint(fmt.Errorf("the cluster is not backed up from here: %w", e), hint.F("{steward health}"))
	}
	o.warn("%s; this is no backup of the cluster, and only --id %s selects it", e.why, m.ID)
	return m, nil
}

func (o *CreateOptions) storeVariant(ctx context.Context, member snapshot.Member, past history,
) (*object.Manifest, error) {
	line := object.Timeline{Cluster: variantID(member.ClusterID, member.ID)}
	last, _ := past.Catalog.NewestOf(line.Cluster)
	line.Cut = 1 + last.Timeline.Cut
	id := object.NewSnapshotID(o.Now())
	s, err := snapshot.Stream(ctx, o.Cluster, member, o.spoolOptions())
	if err != nil {
		return nil, err
	}
	defer func() { _ = s.Close() }() // the next snapshot cleans the spool
	m := o.draft(s, member, line, id)
	m.Source, m.Confirmation = timeline.AsImport(m.Source), object.Unconfirmed
	err = o.upload(ctx, s, m, nil)
	if err != nil {
		return nil, err
	}
	// Without this note, a higher revision could make it the default.
	err = past.lineage.NoteImport(ctx, timeline.Import{
		ID: id, Timeline: line, FileTime: id.Time(), Rank: timeline.RankSetAside,
	})
	if err != nil {
		return nil, err
	}
	return m, o.Repo.PutManifest(ctx, m)
}
