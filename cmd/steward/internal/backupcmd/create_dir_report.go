package backupcmd

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"etcd-steward/backup/foreign/crondir"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/timeline"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
)

type fileResult string

const (
	fileImported fileResult = "imported"
	fileKnown    fileResult = "already-imported"
	fileIgnored  fileResult = "ignored"
	fileFailed   fileResult = "failed"
)

// A fileReport says what became of one entry of an imported directory.
type fileReport struct {
	File     string            `json:"file"`
	Result   fileResult        `json:"result"`
	Reason   string            `json:"reason,omitempty"`
	ID       object.SnapshotID `json:"id,omitempty"`
	Revision object.Revision   `json:"revision,omitempty"`
	FileTime time.Time         `json:"file_time,omitzero"`
	// DatedBy is empty for a file that is not stored.
	DatedBy crondir.Basis `json:"dated_by,omitempty"`
	// IsGuess means that no prune removes the file until it is released.
	IsGuess bool `json:"guessed_date,omitempty"`
	// Ambiguous means that the name has a date with several readings.
	Ambiguous bool `json:"ambiguous_date,omitempty"`
	// FormerTime is the stored date that this import has replaced.
	FormerTime time.Time `json:"former_file_time,omitzero"`
	// KeptUntil is when the retention policy begins to apply.
	KeptUntil time.Time `json:"kept_until,omitzero"`

	advice hint.Text
	entry  crondir.File
}

func (r fileReport) stored(result fileResult, f timeline.ArchivedFile) fileReport {
	r.Result = result
	r.ID = f.Entry.ID
	r.Revision = f.Entry.Revision
	r.FileTime, r.DatedBy, r.IsGuess = f.Time, f.Basis, f.IsGuess()
	r.KeptUntil = f.Entry.ID.Time().Add(object.ArchiveKeptFor).UTC()
	return r
}

type dirReport struct {
	Directory string       `json:"directory"`
	Files     []fileReport `json:"files"`
}

// add also shows the progress.
func (d *dirReport) add(c *command.Call, r fileReport) {
	d.Files = append(d.Files, r)
	if r.Result == fileImported {
		c.Note("imported %s: revision %d of %s", r.File, r.Revision, object.FormatFileDate(r.FileTime, r.IsGuess))
	}
	if !r.FormerTime.IsZero() {
		c.Note("corrected the date of %s: %s, not %s", r.File, term.Time(r.FileTime), term.Time(r.FormerTime))
	}
}

// markGuesses returns the stored files whose dates are guesses. A later file can show that, or correct it.
func (d *dirReport) markGuesses(a *timeline.Archive) (guessed []object.SnapshotID) {
	byID := map[object.SnapshotID]timeline.ArchivedFile{}
	for _, f := range a.Files {
		if byID[f.Entry.ID] = f; f.IsGuess() {
			guessed = append(guessed, f.Entry.ID)
		}
	}
	for i, r := range d.Files {
		if f, ok := byID[r.ID]; ok {
			d.Files[i] = r.stored(r.Result, f)
		}
	}
	return guessed
}

// excuseMembers ignores each unusable data directory that has a stored snapshot beside it. kubespray puts the
// output of `etcdctl backup` there, which has no keys.
func (d *dirReport) excuseMembers() {
	hasSnapshot := map[string]bool{}
	for _, r := range d.with(fileImported, fileKnown) {
		hasSnapshot[filepath.Dir(r.entry.Path)] = true
	}
	for i, r := range d.Files {
		if r.Result == fileFailed && r.entry.IsMember() && hasSnapshot[filepath.Dir(r.entry.Path)] {
			d.Files[i].Result, d.Files[i].Reason = fileIgnored, "unusable data directory: the snapshot beside it was taken"
		}
	}
}

func (d *dirReport) with(results ...fileResult) []fileReport {
	return slices.DeleteFunc(slices.Clone(d.Files),
		func(r fileReport) bool { return !slices.Contains(results, r.Result) })
}

// conclude prints the result, and returns an error if a snapshot is missing from the store.
func (d *dirReport) conclude(s *command.Session, hasBackups bool) error {
	if err := s.Answer(d, d.print); err != nil {
		return err
	}
	stored, failed := d.with(fileImported, fileKnown), d.with(fileFailed)
	if len(stored) > 0 && !hasBackups {
		s.Note("the store has no backup of the running cluster yet: %s", hint.F("{steward backup create}"))
	}
	switch {
	case len(failed) > 0:
		return command.Wanting(failed[0].advice.Or(hint.Plain("fix or remove the file, and repeat the command")),
			"%s not imported", term.Counted(len(failed), "file was", "files were"))
	case len(stored) == 0:
		return command.Wanting("check the path; links are not followed", "no snapshot found in %s", d.Directory)
	}
	return nil
}

func (d *dirReport) print(p *term.Page) {
	fields := []string{"Imported", term.Counted(len(d.with(fileImported)), "file", "files")}
	if n := len(d.with(fileKnown)); n > 0 {
		fields = append(fields, "Skipped", term.Counted(n, "file", "files")+" that the store already has")
	}
	fields = append(fields, command.RepeatedFields("Ignored", describeByReason(d.with(fileIgnored)))...)
	var failures []string
	for _, r := range d.with(fileFailed) {
		if strings.Contains(r.Reason, r.File) {
			failures = append(failures, r.Reason)
		} else {
			failures = append(failures, r.File+": "+r.Reason)
		}
	}
	fields = append(fields, command.RepeatedFields("FAILED", failures)...)
	stored := d.with(fileImported, fileKnown)
	dated := slices.DeleteFunc(slices.Clone(stored), func(r fileReport) bool { return r.IsGuess })
	if len(dated) > 0 {
		first := slices.MinFunc(dated, func(a, b fileReport) int { return a.KeptUntil.Compare(b.KeptUntil) })
		slices.SortFunc(dated, func(a, b fileReport) int { return a.FileTime.Compare(b.FileTime) })
		fields = append(fields,
			"Dates", term.Time(dated[0].FileTime)+" to "+term.Time(dated[len(dated)-1].FileTime),
			"Kept", fmt.Sprintf("until %s; then the retention policy decides by these dates",
				first.KeptUntil.Format(time.DateOnly)))
	}
	if guessed := d.undated(); len(guessed) > 0 {
		fields = append(fields, command.RepeatedFields("Undated", append(describeByReason(guessed), keptUntilReleased))...)
	}
	if len(stored) > 0 {
		fields = append(fields, "Restore", "only with --id; the default restore point is unchanged")
	}
	p.Fields(fields...)
}

const keptUntilReleased = "a file whose date is a guess stays until `steward backup release ID`"

// undated returns the files whose dates are guesses, with the reason.
func (d *dirReport) undated() (files []fileReport) {
	for _, r := range d.Files {
		switch {
		case !r.IsGuess:
			continue
		case r.DatedBy == crondir.ByDirectory:
			r.Reason = "several files have the date of their directory"
		case r.Ambiguous:
			r.Reason = "ambiguous date in the name"
		default:
			r.Reason = "no clear date in the name"
		}
		files = append(files, r)
	}
	return files
}

// describeByReason returns one line for each reason. -o json names every file.
func describeByReason(files []fileReport) (lines []string) {
	for len(files) > 0 {
		first, before := files[0], len(files)
		files = slices.DeleteFunc(files, func(r fileReport) bool { return r.Reason == first.Reason })
		if more := before - len(files) - 1; more > 0 {
			first.File += fmt.Sprintf(" and %d more", more)
		}
		lines = append(lines, fmt.Sprintf("%s (%s)", first.File, first.Reason))
	}
	return lines
}
