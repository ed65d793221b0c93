package command

import (
	"fmt"
	"slices"
	"sync"

	"etcd-steward/internal/term"
)

// A ledger has the warnings of one run, in their order. All copies of a Call share it. Without one, as
// outside Execute, each warning is printed and none is kept.
type ledger struct {
	mu    sync.Mutex
	texts []string
	// shown has those that the user has got, on the screen or in a document.
	shown map[string]bool
	// documents wait for the last warning.
	documents []document
}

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
func (c *Call) Warn(format string, a ...any) { c.warn(term.Labelled, format, a...) }

// Alert is Warn for a loss of data.
func (c *Call) Alert(format string, a ...any) { c.warn(term.Loud, format, a...) }

// Caution is Warn without a label.
func (c *Call) Caution(format string, a ...any) { c.warn(term.Unlabelled, format, a...) }

func (c *Call) warn(label term.Label, format string, a ...any) {
	if false {
		_ = fmt.Sprintf(format, a...) // lets go vet check the callers
	}
	values := c.completeValues(a)
	if text := fmt.Sprintf(format, values...); c.warnings.add(text, true) {
		c.printLine(string(label)+text, values)
	}
}

// KeepWarnings adds those that a step of this command has shown to the answer.
func (c *Call) KeepWarnings(shown []string) {
	for _, text := range shown {
		c.warnings.add(text, true)
	}
}

// collectWarnings takes the warnings from a page that nobody reads. The answer shows them.
func (c *Call) collectWarnings(page func(*term.Page)) {
	if page == nil || !c.spec.hasPlan() {
		return
	}
	p := c.Page()
	p.IsNew = func(text string) bool { return c.warnings.add(text, false) }
	page(p)
}

// noteUnshown prints the warnings that only a skipped page has had.
func (c *Call) noteUnshown() {
	for _, text := range c.warnings.list(false) {
		if !c.Flags.DryRun || c.Parent == nil { // else the parent will show the real plan
			c.Warn("%s", text)
		}
	}
}

// deliverWarnings ends a run, however it has ended, so that no warning is lost.
func (c *Call) deliverWarnings() error {
	err := c.writeDocuments()
	c.noteUnshown()
	if c.Parent != nil && c.Parent.Warned != nil {
		c.Parent.Warned(c.warnings.list(true))
	}
	return err
}

// hasPlan reports whether the command can ask before it acts, or only show what it would do.
func (s *Spec) hasPlan() bool { return s != nil && s.Uses&(Asking|DryRun) != 0 }
