package session

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"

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
