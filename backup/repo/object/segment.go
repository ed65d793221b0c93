package object

import (
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"etcd-steward/backup/revision"
	"etcd-steward/backup/trust"
)

// Segment is one object of the change log: the revisions First to Last of one timeline, without a gap. It has
// no manifest: its name describes it, and its content has its own checksums.
type Segment struct {
	Timeline  Timeline
	First     Revision
	Last      Revision
	ID        SnapshotID // its time is when the segment was closed, by the recorder's clock
	Key       string     // relative to the repository
	Size      int64
	Encrypted bool
	Modified  time.Time // by the store's clock
	Proof     string    // the signature in its name; "" if unsigned

	Judged *trust.Verdict // who signed it, if JudgedCatalog has checked; see JudgeSegment
	Fold   *Fold          // set if it stands for many objects; never in a plain or a judged catalog
	Copied bool           // the copy has it too; set by ComparedCatalogs only
}

// A Fold makes one Segment stand for many, so that a long change log needs little memory. Its members follow
// each other in one directory without a gap or an overlap, their IDs ascend, and they agree in encryption,
// signer and Copied. The Time of each is that of its ID. The Segment has their revisions, their total size,
// the ID of the last one and the latest Modified. Its Key names no object. See repo.FoldSequences.
type Fold struct {
	FirstID SnapshotID
	// The keys of the members are between After and Before, both excluded.
	After, Before string

	// Prints tell each member from whatever is put beside it later, and Sum proves the choice.
	Prints []uint32
	Sum    [sha256.Size]byte
	// Summarized is the number of members if the fold is from a summary. It has no Prints then.
	Summarized int
}

// Holds reports whether the segment has a revision.
func (s Segment) Holds(r Revision) bool { return s.First <= r && r <= s.Last }

// Time is when the segment was closed; see CredibleTime.
func (s Segment) Time() time.Time { return CredibleTime(s.ID, s.Modified) }

const (
	changesDir     = "changes"
	segmentEnding  = ".chg.zst"
	encryptedAfter = ".age"
)

// SegmentKey returns the name of a segment's object.
func SegmentKey(t Timeline, first, last Revision, id SnapshotID, encrypted bool) string {
	key := fmt.Sprintf("%s/%s/%s/%s-%s-%s%s", t, changesDir, id.Time().Format(dayLayout), first.Hex(),
		last.Hex(), id, segmentEnding)
	if encrypted {
		key += encryptedAfter
	}
	return key
}

// ParseSegmentKey parses a key that SegmentKey returned, also one with a proof.
func ParseSegmentKey(key string) (Segment, error) {
	plain, proof := SplitProof(key)
	timeline, _, _ := strings.Cut(plain, "/")
	stem, ending, _ := strings.Cut(plain[strings.LastIndexByte(plain, '/')+1:], ".")
	fields := append(strings.SplitN(stem, "-", 3), "", "", "")
	s := Segment{Key: key, Proof: proof, Encrypted: "."+ending == segmentEnding+encryptedAfter}
	var errs [4]error
	s.Timeline, errs[0] = ParseTimeline(timeline)
	s.First, errs[1] = revision.ParseHex(fields[0])
	s.Last, errs[2] = revision.ParseHex(fields[1])
	s.ID, errs[3] = ParseSnapshotID(fields[2])
	if err := cmp.Or(errs[:]...); err != nil {
		return Segment{}, fmt.Errorf("object %q: %w", key, err)
	}
	name := SegmentKey(s.Timeline, s.First, s.Last, s.ID, s.Encrypted)
	if proof != "" {
		name = WithProof(name, proof)
	}
	switch {
	case name != key:
		return Segment{}, fmt.Errorf("object %q: want the name %q", key, name)
	case proof != "" && len(proof) != proofLength:
		return Segment{}, fmt.Errorf("object %q: invalid proof", key)
	case s.First < 1 || s.Last < s.First:
		return Segment{}, fmt.Errorf("object %q: invalid revisions %d to %d", key, s.First, s.Last)
	}
	// As a part of the key, the ID keeps no second string alive.
	id := strings.Index(key, string(s.ID))
	s.ID = SnapshotID(key[id : id+len(s.ID)])
	return s, nil
}

// IsSegmentKey reports whether a key is in a directory for segments, well-formed or not.
func IsSegmentKey(key string) bool {
	_, rest, ok := strings.Cut(key, "/")
	return ok && strings.HasPrefix(rest, changesDir+"/")
}

// SortSegments sorts segments by timeline, first revision, length (longer ones first) and ID.
func SortSegments(segs []Segment) { slices.SortFunc(segs, compareSegments) }

// Sorted returns the segments in the order of SortSegments. It copies them only if they are not in that
// order, so the caller must not change the result.
func Sorted(segs []Segment) []Segment {
	if !slices.IsSortedFunc(segs, compareSegments) {
		segs = slices.Clone(segs)
		SortSegments(segs)
	}
	return segs
}

func compareSegments(a, b Segment) int {
	return cmp.Or(CompareTimelines(a.Timeline, b.Timeline), cmp.Compare(a.First, b.First),
		cmp.Compare(b.Last, a.Last), cmp.Compare(a.ID, b.ID))
}

// OnTimeline returns the part of sorted segments that is on one timeline, without a copy.
func OnTimeline(sorted []Segment, t Timeline) []Segment {
	compare := func(s Segment, t Timeline) int { return CompareTimelines(s.Timeline, t) }
	from, _ := slices.BinarySearchFunc(sorted, t, compare)
	to, _ := slices.BinarySearchFunc(sorted, t, func(s Segment, t Timeline) int {
		return cmp.Or(compare(s, t), -1) // the first one after t
	})
	return sorted[from:to:to]
}

// CompareTimelines orders timelines by cluster and cut.
func CompareTimelines(a, b Timeline) int {
	return cmp.Or(cmp.Compare(a.Cluster, b.Cluster), cmp.Compare(a.Cut, b.Cut))
}

// ProofSize is the size of a proof: the key's ID, the object's hash and the signature. proofLength is the
// length of its text.
const (
	ProofSize   = len(trust.KeyID{}) + sha256.Size + 64
	proofLength = (ProofSize*8 + 5) / 6
)

// SplitProof splits the key of a segment into the key without a proof, and the proof; "" if it has none.
func SplitProof(key string) (plain, proof string) {
	dir, name := key[:strings.LastIndexByte(key, '/')+1], key[strings.LastIndexByte(key, '/')+1:]
	stem, ending, found := strings.Cut(name, ".")
	parts := strings.SplitN(stem, "-", 4) // the proof itself may hold dashes
	if !found || len(parts) < 4 {
		return key, ""
	}
	return dir + strings.Join(parts[:3], "-") + "." + ending, parts[3]
}

// WithProof adds a proof to the key of a segment.
func WithProof(key, proof string) string {
	name := strings.LastIndexByte(key, '/') + 1
	at := name + strings.IndexByte(key[name:], '.')
	return key[:at] + "-" + proof + key[at:]
}

// ProofEncoding is the encoding of a proof in a name.
var ProofEncoding = base64.RawURLEncoding.Strict()

// A SegmentProof says who has signed an object, and which bytes.
type SegmentProof struct {
	Signer    trust.KeyID
	Sum       [sha256.Size]byte
	Signature [64]byte
}

// ProofOf returns the zero value and false for a name without a well-formed proof. It checks no signature.
func ProofOf(s Segment) (SegmentProof, bool) {
	raw, err := ProofEncoding.DecodeString(s.Proof)
	if err != nil || len(raw) != ProofSize {
		return SegmentProof{}, false
	}
	return SegmentProof{trust.KeyID(raw[:8]), [sha256.Size]byte(raw[8:40]), [64]byte(raw[40:])}, true
}

const (
	// indexDirectory sorts before the days of the log. Daemons keep listing what follows the newest segment,
	// and would otherwise download the names of all indexes each time.
	indexDirectory = "/changes/0-index/"
	indexEnding    = ".idx.zst"
)

// IndexPrefix returns the directory of a timeline's indexes.
func IndexPrefix(t Timeline) string { return t.String() + indexDirectory }

// IsIndexKey reports whether a key is in a directory of indexes, well-formed or not.
func IsIndexKey(key string) bool { return strings.Contains(key, indexDirectory) }

// IndexKey returns the name of an index, without a proof.
func IndexKey(x Segment) string {
	key := SegmentKey(x.Timeline, x.First, x.Last, x.ID, x.Encrypted)
	return IndexPrefix(x.Timeline) + strings.Replace(path.Base(key), segmentEnding, indexEnding, 1)
}

// ParseIndexKey is the inverse of IndexKey, and also accepts a name with a proof.
func ParseIndexKey(key string) (Segment, error) {
	timeline, name, found := strings.Cut(key, indexDirectory)
	fields := strings.SplitN(name, "-", 3)
	if !found || len(fields) < 3 || !strings.Contains(name, indexEnding) {
		return Segment{}, fmt.Errorf("object %q is no index", key)
	}
	const idLength = 26
	day := SnapshotID(fields[2][:min(idLength, len(fields[2]))]).Time().Format("2006-01-02")
	name = strings.Replace(name, indexEnding, segmentEnding, 1)
	x, err := ParseSegmentKey(timeline + "/changes/" + day + "/" + name)
	x.Key = key
	return x, err
}
