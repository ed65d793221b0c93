package foreign

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
)

// A candidate is a database, or a file that may hide one.
type candidate struct {
	place
	db, wal string
	own     fs.FileInfo
	hashed  *prefixHash
	err     error
}

// whole returns the data directory of an archived database that is in one, and else the candidate's place.
func (c candidate) whole() place {
	if isMemberDB(c.entry) {
		return c.parent().parent()
	}
	return c.place
}

func isMemberDB(entry string) bool { return strings.HasSuffix("/"+entry, "/snap/db") }

func within(entry, dir string) bool { return strings.HasPrefix(entry+"/", dir+"/") }

// leadsToChosen reports whether an entry is part of the chosen one, or an archive with it.
func (s *search) leadsToChosen(entry string) bool {
	return s.chosen == "" || s.chosen == "." || within(entry, s.chosen) || within(s.chosen, entry)
}

func (s *search) wants(c candidate) bool {
	return s.chosen == "" || within(c.entry, s.chosen) || c.whole().entry == s.chosen
}

// choose makes the only candidate the result.
func (s *search) choose() error {
	switch {
	case len(s.found) > 1:
		return s.withBeside(s.listCandidates())
	case len(s.found) == 1:
	case len(s.logs) == 1: // reading the log tells v2 data from a lost database
		s.WAL = s.dirs[s.logs[0]]
		s.DB = filepath.Join(cmp.Or(s.dirs[strings.TrimSuffix(s.logs[0], "wal")+"snap"], s.WAL), "db")
		return nil
	case s.chosen != "" && s.refused == formatUnknown:
		return fail.New(fail.Usage, fmt.Errorf("no database found at %q", s.chosen),
			"omit the # and the path after it to search all entries")
	default:
		return s.refused.refusal()
	}
	c := s.found[0]
	if c.err != nil {
		return fmt.Errorf("%s: %w", term.Clean(cmp.Or(c.entry, c.input)), c.err)
	}
	s.DB, s.WAL, s.Time = c.db, c.wal, c.time.UTC()
	s.layers, s.own, s.hashed = c.layers, c.own, c.hashed
	if path.Base(c.entry) == "db" {
		s.WAL = s.logOf(c)
	} else if len(s.logs) > 0 {
		s.warn("a write-ahead log without its database is left out")
	}
	if s.deltas > 0 {
		s.warn("the changes in %s of Gardener are left out",
			term.Counted(s.deltas, "incremental snapshot", "incremental snapshots"))
	}
	return nil
}

// logOf returns the log beside an archived database, or else the archive's only one, as with --wal-dir.
func (s *search) logOf(c candidate) string {
	beside := c.whole()
	if beside.entry = path.Join(beside.entry, "wal"); slices.Contains(s.logs, beside.String()) {
		return s.dirs[beside.String()]
	}
	if len(s.logs) == 1 && !strings.HasSuffix(s.logs[0], "member/wal") { // that would be another member's
		return s.dirs[s.logs[0]]
	}
	return ""
}

func (f *File) warn(format string, a ...any) {
	f.Warnings = append(f.Warnings, fmt.Sprintf(format, a...))
}

func (s *search) listCandidates() error {
	const shown = 10
	slices.SortStableFunc(s.found, func(a, b candidate) int { return b.time.Compare(a.time) })
	typed := func(c candidate) string { return hint.Command{Words: []string{c.whole().String()}}.String() }
	lines, example := []string{fmt.Sprintf("%d candidates found, the newest first:", len(s.found))}, ""
	for _, c := range s.found[:min(shown, len(s.found))] {
		line := typed(c)
		if c.err != nil {
			line += fmt.Sprintf("  (%v)", c.err)
		} else if example = cmp.Or(example, line); !c.time.IsZero() {
			line += "  " + term.Time(c.time)
		}
		lines = append(lines, "  "+term.Clean(line))
	}
	if more := len(s.found) - shown; more > 0 {
		lines = append(lines, fmt.Sprintf("  and %d more", more))
	}
	return fail.New(fail.Usage, errors.New(strings.Join(lines, "\n")),
		"name one of them, as in --from-file "+term.Clean(cmp.Or(example, typed(s.found[0]))))
}
