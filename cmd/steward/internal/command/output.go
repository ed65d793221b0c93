package command

import (
	"bufio"
	"bytes"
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
func (c *Call) answerJSON(v any) error {
	l := c.warnings
	if l == nil || !c.spec.hasPlan() {
		return encodeAnswer(c.Stdout, v)
	}
	var text bytes.Buffer
	if err := encodeAnswer(&text, v); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.documents = append(l.documents, document{c.Stdout, text.Bytes()})
	return nil
}

// writeDocuments writes the answers that were kept, with the warnings of the run.
func (c *Call) writeDocuments() error {
	l := c.warnings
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

// Stream prints a list of any length: as text, or as one JSON document with the fields of head, the list, and
// the fields of a foot.
type Stream[T any] struct {
	w      *bufio.Writer
	head   any
	list   string
	text   func(v T) string // nil for JSON
	json   func(v T) any
	N      int  // elements so far
	isLive bool // a person reads each row as it is found
}

// NewStream returns a stream to standard output. list is the name of the list in JSON.
func NewStream[T any](c *Call, head any, list string, text func(T) string, json func(T) any) *Stream[T] {
	if c.JSON() {
		text = nil
	}
	w := bufio.NewWriter(c.Bars.Beside(c.Stdout))
	return &Stream[T]{w, head, list, text, json, 0, term.IsTerminal(c.Stdout)}
}

// Add prints one element.
func (s *Stream[T]) Add(v T) error {
	if s.N++; s.text != nil {
		_, err := s.w.WriteString(s.text(v))
		if err == nil && s.isLive {
			err = s.w.Flush()
		}
		return err
	}
	sep := ",\n"
	if s.N == 1 {
		if err := s.begin(); err != nil {
			return err
		}
		sep = "\n"
	}
	b, err := json.Marshal(s.json(v))
	if err != nil {
		return fmt.Errorf("encode the answer: %w", err)
	}
	_, err = term.SafeJSON{Writer: s.w}.Write(append([]byte(sep), b...))
	return err
}

func (s *Stream[T]) begin() error {
	b, err := json.Marshal(s.head)
	if err != nil {
		return fmt.Errorf("encode the answer: %w", err)
	}
	b = b[:len(b)-1] // without the closing brace
	if len(b) > 1 {
		b = append(b, ',')
	}
	_, err = fmt.Fprintf(term.SafeJSON{Writer: s.w}, "%s%q:[", b, s.list)
	return err
}

// Counted is the foot of a list.
type Counted struct {
	Count int `json:"count"`
}

// End ends the list with the fields of foot, a struct with at least one.
func (s *Stream[T]) End(foot any) error {
	if s.text != nil {
		return s.w.Flush()
	}
	if s.N == 0 {
		if err := s.begin(); err != nil {
			return err
		}
	}
	b, err := json.Marshal(foot)
	if err != nil {
		return fmt.Errorf("encode the answer: %w", err)
	}
	if _, err := fmt.Fprintf(s.w, "],%s\n", b[1:]); err != nil {
		return err
	}
	return s.w.Flush()
}
