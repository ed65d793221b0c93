package command

import (
	"bufio"
	"encoding/json"
	"fmt"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"etcd-steward/backup/rebuild"
	"etcd-steward/internal/term"
)

// KeyFormat is how keys and values are printed.
type KeyFormat struct{ Hex bool }

// hexEscapes turns 0x61 0x62 into \x61\x62.
var hexEscapes = strings.NewReplacer("0x", `\x`, " ", "")

// Escape returns bytes as text. With lines, line breaks and tabs stay unchanged.
func (f KeyFormat) Escape(b []byte, lines bool) string {
	if !f.Hex {
		return EscapeBytes(b, lines)
	}
	return hexEscapes.Replace(fmt.Sprintf("%# x", b))
}

// shortKeyMax is how many bytes of a value are shown on one line.
const shortKeyMax = 100

// Shorten returns the beginning of a value for one line, and its length.
func (f KeyFormat) Shorten(b []byte) string {
	if len(b) <= shortKeyMax {
		return f.Escape(b, false)
	}
	return fmt.Sprintf("%s... (%d bytes)", f.Escape(b[:shortKeyMax], false), len(b))
}

// EscapeBytes makes bytes safe for a terminal, reversibly: unprintable ones become \xNN. With lines, line
// breaks, tabs and backslashes stay unchanged.
func EscapeBytes(b []byte, lines bool) string {
	escapes := map[rune]string{'\n': `\n`, '\t': `\t`, '\r': `\r`, '\\': `\\`}
	var out strings.Builder
	for len(b) > 0 {
		r, n := utf8.DecodeRune(b)
		escaped, special := escapes[r]
		switch {
		case special && lines && r != '\r', !special && unicode.IsPrint(r) && (r != utf8.RuneError || n > 1):
			out.WriteRune(r)
		case special:
			out.WriteString(escaped)
		default:
			for _, x := range b[:n] {
				fmt.Fprintf(&out, `\x%02x`, x)
			}
		}
		b = b[n:]
	}
	return out.String()
}

// ChangeTime returns the time of a change, to the millisecond. If only a bound is known, it is rounded so
// that it remains one.
func ChangeTime(t rebuild.Time) string {
	switch {
	case t.Close():
		return t.By.UTC().Format("2006-01-02T15:04:05.000Z07:00")
	case !t.By.IsZero():
		return "<=" + t.By.Add(time.Second-1).Truncate(time.Second).UTC().Format(time.RFC3339)
	case !t.After.IsZero():
		return ">=" + t.After.Truncate(time.Second).UTC().Format(time.RFC3339)
	}
	return "-"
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
