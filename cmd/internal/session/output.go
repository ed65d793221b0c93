package session

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"sync"

	"etcd-steward/internal/term"
)

// warningsField is the name of the warnings in every document.
const warningsField = "warnings"

// A document is an answer in JSON.
type document struct {
	to   io.Writer
	text []byte
}

func encodeAnswer(w io.Writer, v any) error {
	enc := json.NewEncoder(term.SafeJSON{Writer: w})
	enc.SetIndent("", "  ")
	enc.SetEscapeHTML(false)
	return enc.Encode(v)
}

// answerJSON keeps the answer of a command with a plan until the run ends, since warnings can follow it.
func (s *Session) answerJSON(v any) error {
	l := s.warnings
	if l == nil || !s.Operation.HasPlan {
		return encodeAnswer(s.Stdout, v)
	}
	var text bytes.Buffer
	if err := encodeAnswer(&text, v); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.documents = append(l.documents, document{s.Stdout, text.Bytes()})
	return nil
}

// writeDocuments writes the answers that were kept, with the warnings of the run.
func (s *Session) writeDocuments() error {
	l := s.warnings
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, d := range l.documents {
		text := d.text
		if len(l.texts) > 0 && text[0] == '{' {
			var err error
			if text, err = withWarnings(text, l.texts); err != nil {
				return fmt.Errorf("encode the answer: %w", err)
			}
			for _, warning := range l.texts {
				l.shown[warning] = true
			}
		}
		if _, err := d.to.Write(text); err != nil {
			return err
		}
	}
	return nil
}

// withWarnings returns an object that ends with its own warnings and further ones. Its other fields keep
// their order.
func withWarnings(object []byte, further []string) ([]byte, error) {
	dec, fields := json.NewDecoder(bytes.NewReader(object)), bytes.NewBufferString("{")
	var all []string
	_, err := dec.Token() // the opening brace
	for err == nil && dec.More() {
		var name json.Token
		var value json.RawMessage
		switch name, err = dec.Token(); {
		case err != nil:
		case name == warningsField:
			err = dec.Decode(&all)
		default:
			err = dec.Decode(&value)
			fmt.Fprintf(fields, "%q:%s,", name, value)
		}
	}
	if err != nil {
		return nil, err
	}
	for _, text := range further {
		if !slices.Contains(all, text) {
			all = append(all, text)
		}
	}
	fmt.Fprintf(fields, "%q:", warningsField)
	if err := encodeAnswer(fields, all); err != nil {
		return nil, err
	}
	var out bytes.Buffer
	err = encodeAnswer(&out, json.RawMessage(append(fields.Bytes(), '}')))
	return out.Bytes(), err
}

// JSON reports whether the answer is written as JSON. With -o yaml, stdout converts it.
func (s *Session) JSON() bool { return s.Flags.Output == "json" || s.ConvertsJSON }

// IsWide reports whether the user has asked for what is routine, too.
func (s *Session) IsWide() bool { return s.Flags.Output == "wide" }

// Answer writes the result to standard output: v as one JSON document, or a page for people. Either comes
// with the warnings of a plan that was not shown.
func (s *Session) Answer(v any, page func(*term.Page)) error {
	if !s.JSON() {
		return s.PrintTo(s.Stdout, func(p *term.Page) {
			page(p)
			s.noteUnshown() // before the page, which ends with the next step
		})
	}
	s.collectWarnings(page)
	s.Bars.Close(true)
	return s.answerJSON(v)
}

// PrintTo writes a page for people.
func (s *Session) PrintTo(w io.Writer, page func(*term.Page)) error {
	p := s.Page()
	p.Width = term.Width(w)
	p.IsNew = func(text string) bool { return s.warnings.add(text, w != io.Discard) }
	page(p)
	s.Bars.Close(true)
	text := p.String()
	if p.Width > 0 {
		text = LocatePages(text)
	}
	_, err := io.WriteString(w, text)
	return err
}

// Page returns an empty page.
func (s *Session) Page() *term.Page {
	return &term.Page{Wide: s.IsWide(), Rewrite: s.completeValues, Whole: commandsIn}
}

// Preview shows the planned changes before a person is asked. With -o json, the answer gets their warnings.
func (s *Session) Preview(page func(*term.Page)) error { return s.PreviewIf(true, page) }

// PreviewUnlessYes is Preview for a plan that the answer repeats.
func (s *Session) PreviewUnlessYes(page func(*term.Page)) error {
	return s.PreviewIf(!s.Flags.Yes, page)
}

// PreviewIf is the only way to skip a plan: its warnings are then part of the answer.
func (s *Session) PreviewIf(wanted bool, page func(*term.Page)) error {
	if !wanted || s.JSON() {
		s.collectWarnings(page)
		return nil
	}
	return s.PrintTo(s.Stderr, page)
}

// Note writes one line for people. A [term.Warning] is treated as by Warn.
func (s *Session) Note(format string, a ...any) {
	if false {
		_ = fmt.Sprintf(format, a...) // lets go vet check the callers
	}
	if w, ok := term.WarningIn(a); ok {
		s.warn(w.Label, w.Format, w.Values...)
		return
	}
	values := s.completeValues(a)
	s.printLine(fmt.Sprintf(format, values...), values)
}

func (s *Session) printLine(line string, values []any) {
	s.Bars.Close(true)
	line = term.Clean(LocatePages(line))
	_, _ = fmt.Fprintln(s.Stderr, term.Fit(s.Stderr, line, commandsIn(line, values)...))
}

// ShowProgress returns a context whose listings and searches draw bars. Those are on standard error, so they
// also appear with -o json.
func (s *Session) ShowProgress(ctx context.Context) context.Context {
	s.Bars = cmp.Or(s.Bars, term.NewBars(s.Stderr))
	return term.WithProgress(ctx, s.Bars)
}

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
		if !s.Flags.DryRun || !s.isStep || s.Manner.IsDryRun { // else the real step will show the real plan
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
