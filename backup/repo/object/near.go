package object

import (
	"time"

	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
)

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
		steps = append(steps, hint.F("for the imported file of %s: %s", FormatFileDate(f.Time, f.IsGuess), selecting(f.ID)))
	}
	return hint.Join("; ", steps...)
}
