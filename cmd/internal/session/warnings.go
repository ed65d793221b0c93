package session

import (
	"fmt"
	"slices"
	"sync"

	"etcd-steward/internal/term"
)

// A ledger has the warnings of one run, in their order. All copies of a Session share it. Without one, as
// outside Run, each warning is printed and none is kept.
type ledger struct {
	mu    sync.Mutex
	texts []string
	// shown has those that the user has got, on the screen or in a document.
	shown map[string]bool
	// documents wait for the last warning.
	documents []document
}

func newLedger() *ledger { return &ledger{shown: map[string]bool{}} }

// add records a warning, and reports whether the user has not got it yet. shows says that they will now.
func (l *ledger) add(text string, shows bool) (isNew bool) {
	if l == nil {
		return true
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	was, known := l.shown[text]
	if !known {
		l.texts = append(l.texts, text)
	}
	l.shown[text] = was || shows
	return !was
}

// list returns the warnings that the user has got, or the others.
func (l *ledger) list(shown bool) []string {
	if l == nil {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(l.texts), func(text string) bool { return l.shown[text] != shown })
}

// Warn prints a warning, once. For a command with --yes or --dry-run, it is also in the JSON of the answer.
func (s *Session) Warn(format string, a ...any) { s.warn(term.Labelled, format, a...) }

// Alert is Warn for a loss of data.
func (s *Session) Alert(format string, a ...any) { s.warn(term.Loud, format, a...) }

// Caution is Warn without a label.
func (s *Session) Caution(format string, a ...any) { s.warn(term.Unlabelled, format, a...) }

func (s *Session) warn(label term.Label, format string, a ...any) {
	if false {
		_ = fmt.Sprintf(format, a...) // lets go vet check the callers
	}
	values := s.completeValues(a)
	if text := fmt.Sprintf(format, values...); s.warnings.add(text, true) {
		s.printLine(string(label)+text, values)
	}
}

// Warnings returns those that the user has got.
func (s *Session) Warnings() []string { return s.warnings.list(true) }

// ForgetWarnings keeps the warnings of a step from adding up in the session that it is a part of.
func (s *Session) ForgetWarnings() { s.warnings = nil }

// KeepWarnings adds those that another master has shown to the answer.
func (s *Session) KeepWarnings(shown []string) { s.warnings.keep(shown) }

func (l *ledger) keep(shown []string) {
	for _, text := range shown {
		l.add(text, true)
	}
}

// collectWarnings takes the warnings from a page that nobody reads. The answer shows them.
func (s *Session) collectWarnings(page func(*term.Page)) {
	if page == nil || !s.Operation.HasPlan {
		return
	}
	p := s.Page()
	p.IsNew = func(text string) bool { return s.warnings.add(text, false) }
	page(p)
}

// noteUnshown prints the warnings that only a skipped page has had.
func (s *Session) noteUnshown() {
	for _, text := range s.warnings.list(false) {
		if !s.Flags.DryRun || !s.isStep { // else the real step will show the real plan
			s.Warn("%s", text)
		}
	}
}

// deliverWarnings ends a run, however it has ended, so that no warning is lost.
func (s *Session) deliverWarnings() error {
	err := s.writeDocuments()
	s.noteUnshown()
	return err
}
