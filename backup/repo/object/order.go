package object

import (
	"cmp"
	"slices"
)

// A FilePosition is what is known about the age of a file's data, apart from its date.
type FilePosition struct {
	// Cluster is the same for files whose revisions can be compared.
	Cluster  string
	Revision Revision
	IsGuess  bool
}

// OrderFiles takes files in the order of their dates, oldest first, and moves those whose dates are guesses to the
// places of their revisions. The files of a cluster exchange places only with each other.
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
