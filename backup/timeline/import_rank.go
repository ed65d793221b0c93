package timeline

import (
	"cmp"
	"context"
	"slices"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/repo/object"
)

// A Placement says what an imported file counts for, and where it is stored.
type Placement struct {
	Rank Rank
	// Timeline is the one that the file joins; zero if it needs a new one.
	Timeline object.Timeline
	// Why is the reason for RankSetAside.
	Why string
	// Contradicts reports that the file has another history, and is not merely older.
	Contradicts bool
	// Doubted is the import before it, if the file could not be shown to continue that.
	Doubted *object.Manifest
}

// PlaceImport compares a file with the established history, and with the imports that may continue that.
func (h *History) PlaceImport(ctx context.Context, f dbfile.History, info dbfile.Info) (Placement, error) {
	p := Placement{Rank: RankUnproven}
	for _, l := range []*line{h.importsHead(), h.main} {
		if l == nil || h.restoredSince(l, info.Revision) {
			continue
		}
		v, err := h.compareFile(ctx, l, f)
		switch db := l.last.Database; {
		case err != nil || v.Answer == Different:
			return Placement{Rank: RankSetAside, Why: v.Why, Contradicts: true}, err
		case info.Revision < db.Revision || info.AuthRevision < db.AuthRevision:
			why := "it lacks changes of backup " + string(l.last.ID) + ", so it is older or etcd has lost data"
			return Placement{Rank: RankSetAside, Why: why}, nil
		case v.Answer == CannotTell && l == cmp.Or(h.defaultImport(), h.main) &&
			h.contradictingImport() != nil:
			return Placement{Rank: RankSetAside, Why: h.Unchecked(), Contradicts: true}, nil
		case !l.hasOnlyImports() && v.Answer == Same:
			return Placement{Rank: RankProven, Timeline: l.side.Timeline}, nil
		case l != h.main && l.rank == RankUnproven:
			p.Timeline = l.side.Timeline
			if v.Answer == CannotTell {
				p.Doubted = l.last
			}
		}
	}
	return p, nil
}

// importsHead returns the line of the last import that counted; nil if there is none since the established
// history began.
func (h *History) importsHead() *line {
	for _, l := range slices.Backward(h.imports) {
		if l.rank == RankUnproven && (h.main == nil || l.side.Time.After(h.main.began)) {
			return l
		}
	}
	return h.defaultImport()
}

// restoredSince reports whether a file of this revision can come from a restore after the end of a line.
func (h *History) restoredSince(l *line, rev object.Revision) bool {
	return slices.ContainsFunc(h.restores, func(r restoreNote) bool {
		return r.At.After(l.last.ID.Time()) && l.side.Revision < r.Revision && r.Revision <= rev
	})
}

func (h *History) compareFile(ctx context.Context, l *line, f dbfile.History) (Verdict, error) {
	past, err := h.Past(ctx, l.side.Timeline, l.last, l.mark)
	if err != nil {
		return Verdict{}, err
	}
	r, err := ReadSnapshot(ctx, f, past)
	r.Revision = 0 // a running change log is always ahead of a file
	return Compare(past, r.Present), err
}
