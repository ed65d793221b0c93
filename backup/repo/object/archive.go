package object

import (
	"cmp"
	"slices"
	"time"

	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
)

// ArchiveKeptFor is how long a file stays after its import, whatever the retention policy says.
const ArchiveKeptFor = 30 * 24 * time.Hour

const (
	// archiveMark is the upper half of the invented cluster IDs.
	archiveMark ClusterID = 0xa2c417ed
	// archiveBandBits is such that the revisions of a band differ by less than a catalog finds plausible.
	archiveBandBits = 33
)

// IsArchive reports whether a timeline belongs to the archive. Its name decides, so that no lost or untrusted
// document can make a file count as a backup.
func IsArchive(t Timeline) bool { return IsArchiveCluster(t.Cluster) }

// IsArchiveCluster reports whether a cluster ID is one of the archive. A snapshot file does not have its own.
func IsArchiveCluster(id ClusterID) bool { return id>>32 == archiveMark }

// ArchiveClusterFor returns the cluster ID under which a file of this revision is stored.
func ArchiveClusterFor(rev Revision) ClusterID {
	return archiveMark<<32 | ClusterID(rev>>archiveBandBits)
}

// A FilePosition is what is known about the age of a file's data, apart from its date.
type FilePosition struct {
	// Cluster is the same for files whose revisions can be compared.
	Cluster  string
	Revision Revision
	IsGuess  bool
}

// OrderFiles takes files in the order of their dates, oldest first, and moves those whose dates are guesses
// to the places of their revisions. The files of a cluster exchange places only with each other.
func OrderFiles[File any](files []File, positionOf func(File) FilePosition) {
	places := map[string][]int{}
	for i, f := range files {
		cluster := positionOf(f).Cluster
		places[cluster] = append(places[cluster], i)
	}
	byRevision := func(a, b File) int { return cmp.Compare(positionOf(a).Revision, positionOf(b).Revision) }
	for _, own := range places {
		var ordered, guessed []File
		for _, i := range own {
			if positionOf(files[i]).IsGuess {
				guessed = append(guessed, files[i])
			} else {
				ordered = append(ordered, files[i])
			}
		}
		slices.SortStableFunc(guessed, byRevision)
		for _, f := range guessed {
			to := len(ordered)
			for to > 0 && byRevision(ordered[to-1], f) > 0 {
				to--
			}
			ordered = slices.Insert(ordered, to, f)
		}
		for n, i := range own {
			files[i] = ordered[n]
		}
	}
}

// A NearFile is an imported file of about the time that was asked for.
type NearFile struct {
	ID      SnapshotID
	Time    time.Time
	IsGuess bool `json:",omitempty"`
}

// FormatFileDate returns a file's date as screens show it.
func FormatFileDate(t time.Time, isGuess bool) string {
	if isGuess && !t.IsZero() {
		return term.Time(t) + " (guess)"
	}
	return term.Time(t)
}

// A NearFilesError is the refusal of a restore point, near which there are imported files.
type NearFilesError struct {
	Err error
	// Asked is the time of the point; zero for the default one.
	Asked time.Time
	Files []NearFile
	// Otherwise is the advice of Err, if the backups may come nearer than the files.
	Otherwise hint.Text
}

func (e *NearFilesError) Error() string { return e.Err.Error() }
func (e *NearFilesError) Unwrap() error { return e.Err }

// Advice names each file, with the command that selects it.
func (e *NearFilesError) Advice(selecting func(SnapshotID) hint.Text) hint.Text {
	steps := []hint.Text{e.Otherwise}
	for _, f := range e.Files {
		date := FormatFileDate(f.Time, f.IsGuess)
		steps = append(steps, hint.F("for the imported file of %s: %s", date, selecting(f.ID)))
	}
	return hint.Join("; ", steps...)
}
