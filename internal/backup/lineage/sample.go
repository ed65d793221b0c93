package lineage

import (
	"context"
	"slices"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/repo/object"
)

// sampleSize is how many revisions a sample has. The oldest records of a database live longest.
const sampleSize = 256

// Sample recognises a history after etcd has compacted it, when hashes can no longer be compared: a record
// that two snapshots of one history both have is the same in both.
type Sample struct {
	Revisions []object.Revision `json:"revisions"`
	// Sums has one byte of the checksum of each revision's first record. More would let a reader of the store
	// confirm a guessed value.
	Sums []byte `json:"sums"`
}

// SampleOf returns the sample of a snapshot.
func SampleOf(ctx context.Context, f dbfile.History) (s Sample, err error) {
	err = dbfile.RevisionSums(ctx, f, func(rev object.Revision, sum uint32) bool {
		s.Revisions, s.Sums = append(s.Revisions, rev), append(s.Sums, byte(sum))
		return len(s.Sums) < sampleSize
	})
	return s, err
}

// Kinship is the result of comparing two samples.
type Kinship int

// Two samples have no revision in common, or agree in all common ones, or differ in one.
const (
	Unknown Kinship = iota
	Related
	Unrelated
)

func (s Sample) compare(other *Sample) Kinship {
	if other == nil || len(other.Sums) != len(other.Revisions) {
		return Unknown
	}
	k := Unknown
	for i, rev := range s.Revisions {
		if j, ok := slices.BinarySearch(other.Revisions, rev); ok {
			if s.Sums[i] != other.Sums[j] {
				return Unrelated
			}
			k = Related
		}
	}
	return k
}

// Kinship compares a sample with that of a timeline's last snapshot.
func (h *History) Kinship(ctx context.Context, s Sample, t object.Timeline) (Kinship, error) {
	stored, err := getNote[Sample](ctx, h, noteKey(t, sampleKind), sampleKind)
	return s.compare(stored), err
}

// NoteSample stores the sample of a timeline's newest snapshot.
func (h *History) NoteSample(ctx context.Context, s Sample, t object.Timeline) error {
	return putNote(ctx, h.repo, noteKey(t, sampleKind), sampleKind, s)
}

// Resumes reports whether a snapshot is of the established history, which has returned after another one was
// backed up in its place: its disk is mounted again, or its members have started later than a stray one.
func (h *History) Resumes(ctx context.Context, c Cluster, s Sample) (bool, error) {
	others := slices.DeleteFunc(h.openLines(), func(l *line) bool { return l.last == nil })
	if len(others) == 0 || h.main.contradictedBy(c) != "" {
		return false, nil
	}
	for _, l := range others {
		if k, err := h.Kinship(ctx, s, l.side.Timeline); err != nil || k == Related {
			return false, err
		}
	}
	k, err := h.Kinship(ctx, s, h.main.side.Timeline)
	return k == Related, err
}
