package timeline

import (
	"cmp"
	"context"
	"slices"
	"time"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
)

// Rank is what an imported file counts for.
type Rank string

// The ranks. Files that earlier releases imported have none.
const (
	// RankProven files continue the cluster's own timeline, and are backups on it like any other.
	RankProven Rank = "proven"
	// RankUnproven files may continue it. They share a timeline, and replace only each other.
	RankUnproven Rank = "unproven"
	// RankSetAside files are older, foreign or different. They are used only by their IDs.
	RankSetAside Rank = "aside"
)

// filesMax bounds a filesNote.
const filesMax = 2000

// filesNote lists the imported files of a timeline, which all have one rank.
type filesNote struct {
	Rank  Rank       `json:"rank"`
	Files []fileNote `json:"files"`
	// Contradicts is that of Placement.
	Contradicts bool `json:"contradicts,omitempty"`
}

type fileNote struct {
	ID   object.SnapshotID `json:"id"`
	Time time.Time         `json:"file_time,omitzero"`
}

// Import is a snapshot file that was stored as a backup.
type Import struct {
	ID       object.SnapshotID
	Timeline object.Timeline
	Revision object.Revision
	// FileTime is when the file claimed to be written; zero if that is unknown. IsGuess is set unless it is a
	// date from the file's name.
	FileTime time.Time
	IsGuess  bool
	Rank     Rank
	// Contradicts is that of Placement.
	Contradicts bool
	// Member is set if it is no file, but a snapshot of a member that did not speak for its cluster.
	Member string
	// OfSurvivor is set if a restore has made the file of a member that was left of the cluster.
	OfSurvivor bool

	isCopied bool
}

// IsSupplied reports whether a person has supplied the file. steward itself has made the others.
func (i Import) IsSupplied() bool { return i.Member == "" && !i.OfSurvivor }

// Import lets OrderFiles take an Import itself.
func (i Import) Import() Import { return i }

func (i Import) String() string {
	if i.OfSurvivor {
		return "the data of a surviving member, saved for a restore"
	}
	if i.Member != "" {
		return "the data of " + i.Member + ", which differed from the cluster's"
	}
	if i.FileTime.IsZero() {
		return "an imported file: the age of its data is unknown"
	}
	return "an imported file, which claims to be of " + object.FormatFileDate(i.FileTime, i.IsGuess)
}

// IsImport reports whether a backup was made of a file, not streamed from a member.
func IsImport(m *object.Manifest) bool {
	return m.Source.MemberID == "" && !m.Source.Quorum && m.Source.Seconds == 0
}

// AsImport returns the source of a variant, for which IsImport holds. Only a variant has a member's name too.
func AsImport(s object.Source) object.Source {
	s.MemberName = cmp.Or(s.MemberName, s.MemberID)
	s.MemberID = ""
	s.Quorum = false
	s.Seconds = 0
	return s
}

// IsVariant reports whether a backup has the data of a member that did not speak for its cluster.
func IsVariant(m *object.Manifest) bool { return IsImport(m) && m.Source.MemberName != "" }

// hasOnlyImports reports whether no running cluster was ever on the line.
func (l *line) hasOnlyImports() bool {
	return l.last != nil && IsImport(l.first) && IsImport(l.last) && l.mark.Timeline.Cut == 0 &&
		l.rank != RankProven
}

// readFiles finds the imported files among a line's backups.
func (h *History) readFiles(ctx context.Context, l *line, backups []repo.Entry) error {
	t, times := l.side.Timeline, map[object.SnapshotID]time.Time{}
	single, err := getNote[importNote](ctx, h, noteKey(t, importKind), importKind)
	if err != nil {
		return err
	}
	if single != nil && l.hasOnlyImports() {
		times[l.last.ID] = single.FileTime
	}
	note, err := getNote[filesNote](ctx, h, noteKey(t, filesKind), filesKind)
	if note != nil {
		l.rank, l.contradicts = note.Rank, note.Contradicts
		for _, f := range note.Files {
			times[f.ID] = f.Time
		}
	}
	member := ""
	if l.hasOnlyImports() && IsVariant(l.last) {
		member = l.last.Source.MemberName
		l.rank = RankSetAside // also if the note is lost
	}
	for _, e := range backups {
		at, noted := times[e.ID]
		if noted || l.hasOnlyImports() {
			l.files = append(l.files, Import{
				ID: e.ID, Timeline: t, Revision: e.Revision, FileTime: at, IsGuess: true, Rank: l.rank,
				Contradicts: l.contradicts, Member: member,
			})
		}
	}
	return err
}

// Imports returns the imported files, oldest first. h may be nil.
func (h *History) Imports() (all []Import) {
	if h == nil {
		return nil
	}
	for _, l := range slices.Concat(h.lines, h.imports) {
		all = append(all, l.files...)
	}
	for i, file := range all {
		// Of the files that are set aside, only a survivor's and a variant get the ID of a real cluster.
		isOfCluster := func(l *line) bool {
			return l.side.Timeline.Cluster == file.Timeline.Cluster && !l.hasOnlyImports()
		}
		all[i].OfSurvivor = file.Rank == RankSetAside && file.Member == "" && slices.ContainsFunc(h.lines, isOfCluster)
	}
	markCopies(all)
	slices.SortFunc(all, func(a, b Import) int { return cmp.Compare(a.ID, b.ID) })
	return all
}

// copiedWithin is a distance between the times of two files that no schedule explains.
const copiedWithin = time.Minute

// markCopies finds the files that have got their times from one copy, and changes the order.
func markCopies(all []Import) {
	slices.SortFunc(all, func(a, b Import) int { return a.FileTime.Compare(b.FileTime) })
	for i := 1; i < len(all); i++ {
		a, b := &all[i-1], &all[i]
		isNear := !a.FileTime.IsZero() && b.FileTime.Sub(a.FileTime) < copiedWithin
		// A job imports each file before it makes the next.
		if isNear && a.Revision != b.Revision && b.FileTime.Before(a.ID.Time()) {
			a.isCopied, b.isCopied = true, true
		}
	}
}

// ImportOf returns the imported file that a backup is.
func (h *History) ImportOf(id object.SnapshotID) (file Import, found bool) {
	all := h.Imports()
	i := slices.IndexFunc(all, func(f Import) bool { return f.ID == id })
	if i < 0 {
		return Import{}, false
	}
	return all[i], true
}

// IsUndated reports whether the time of its import is no date for a file of `--from-file`: it is older than
// the backups or of another cluster, it claims to be over a day old, or it was copied with others. Any other
// is a job's new snapshot.
func (h *History) IsUndated(f Import) bool {
	isOld := !f.FileTime.IsZero() && f.ID.Time().Sub(f.FileTime) > 24*time.Hour
	isAside := f.Rank == RankSetAside && !f.Contradicts || f.Rank == "" && h.Aside(f.Timeline)
	return f.IsSupplied() && (isOld || isAside || f.isCopied)
}

// DataTime returns when a backup was stored, or the earlier date of the file that it was imported from.
func (h *History) DataTime(id object.SnapshotID, stored time.Time) time.Time {
	file, _ := h.ImportOf(id)
	if !file.FileTime.IsZero() && file.FileTime.Before(stored) {
		return file.FileTime
	}
	return stored
}

// Imported reports whether a backup is an imported file that is not known to continue a cluster's timeline.
func (h *History) Imported(id object.SnapshotID) bool {
	return slices.ContainsFunc(h.imports, func(l *line) bool {
		return slices.ContainsFunc(l.files, func(f Import) bool { return f.ID == id })
	})
}

// extendsMain reports whether a line of imports may be a later state of the established history.
func (h *History) extendsMain(l *line) bool {
	if l.rank == RankSetAside || h.main == nil {
		return l.rank != RankSetAside
	}
	own := h.main
	recording := own.mark.Ended == "" && l.side.Time.Sub(own.mark.Time) < LiveGrace
	beganEarlier := func(open *line) bool { return open.began.Before(l.side.Time) }
	afterBreak := slices.ContainsFunc(h.openLines(), beganEarlier)
	if recording || afterBreak || !l.side.Time.After(own.side.Time) || !h.IsEvidence(l.last.Signed) {
		return false
	}
	stranger := Cluster{Members: l.last.Source.Members}.IsStrangerTo(own.last)
	return l.side.Revision > own.side.Revision && (l.rank == RankUnproven || !stranger)
}

// defaultImport returns the line of imports that is the default; nil if none is.
func (h *History) defaultImport() (newest *line) {
	for _, l := range h.imports {
		if h.extendsMain(l) && (newest == nil || !l.side.Time.Before(newest.side.Time)) {
			newest = l
		}
	}
	return newest
}

// contradictingImport returns the line of a file that shows that etcd has lost the data of the default
// backup; nil if there is none, or a person has decided. It matters only if that backup is a file too: any
// other job or recorder will meet the loss itself.
func (h *History) contradictingImport() *line {
	chosen := cmp.Or(h.defaultImport(), h.main)
	if chosen == nil || !IsImport(chosen.last) {
		return nil
	}
	for _, l := range slices.Backward(h.imports) {
		at := l.side.Time
		isLater := func(r restoreNote) bool { return r.At.After(at) }
		if l.contradicts && at.After(chosen.side.Time) && at.After(h.AcceptedAt()) &&
			!slices.ContainsFunc(h.restores, isLater) {
			return l
		}
	}
	return nil
}

// DefaultImport returns the default backup if that is an imported file off the cluster's own timeline, and
// otherwise nil.
func (h *History) DefaultImport() *object.Manifest {
	l := h.defaultImport()
	if l == nil {
		return nil
	}
	return l.last
}

// NoteImport records a file before its manifest is written.
func (h *History) NoteImport(ctx context.Context, file Import) error {
	note := filesNote{Rank: file.Rank, Contradicts: file.Contradicts}
	for _, f := range append(h.Imports(), file) {
		if f.Timeline == file.Timeline {
			note.Files = append(note.Files, fileNote{f.ID, f.FileTime.UTC()})
		}
	}
	note.Files = note.Files[max(0, len(note.Files)-filesMax):]
	return putNote(ctx, h.repo, noteKey(file.Timeline, filesKind), filesKind, note)
}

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
