package command

import (
	"bufio"
	"encoding/json"
	"fmt"

	"etcd-steward/internal/term"
)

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
