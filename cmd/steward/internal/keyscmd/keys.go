package keyscmd

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/urfave/cli/v2"

	"etcd-steward/backup"
	"etcd-steward/backup/rebuild/keys"
	"etcd-steward/backup/revision"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/term"
)

// rangeFlags are etcdctl's flags for which keys are meant and how they are printed.
func rangeFlags() []cli.Flag {
	return []cli.Flag{
		command.BoolFlag("prefix", "all keys that begin with KEY; without a KEY, all keys"),
		command.BoolFlag("from-key", "all keys from KEY on, in byte order"),
		command.BoolFlag("keys-only", "print no values"),
		command.BoolFlag("hex", "print keys and values in hex"),
	}
}

// keyQuery is a command about keys: which ones are meant, and how they are printed.
type keyQuery struct {
	*command.Session
	KeyFormat
	keys   keys.Range
	single bool // at most one key can match
	limit  int  // 0: print all
}

func newKeyQuery(s *command.Session) (*keyQuery, error) {
	q := &keyQuery{
		Session: s, KeyFormat: KeyFormat{s.Bool("hex"), s.Bool("keys-only")},
		limit: s.Int("limit"),
	}
	key, end := s.Args().Get(0), s.Args().Get(1)
	prefix, from := s.Bool("prefix"), s.Bool("from-key")
	switch {
	case q.limit < 0 || s.IsSet("limit") && q.limit == 0:
		return nil, s.Usage("--limit %d: want 1 or more", q.limit)
	case prefix && from:
		return nil, s.Usage("--prefix and --from-key are mutually exclusive")
	case s.NArg() == 2 && (prefix || from):
		return nil, s.Usage("RANGE_END cannot be combined with --prefix or --from-key")
	case prefix:
		q.keys = keys.Prefix(key)
	case from:
		q.keys = keys.Range{Key: []byte(key), End: []byte{0}}
	case s.NArg() == 0 && s.Command.Name == "diff":
		q.keys = keys.Prefix("")
	case key == "":
		return nil, s.Usage("missing argument: KEY, or --prefix for all keys")
	case s.NArg() == 2 && end == "":
		return nil, s.Usage("RANGE_END is empty: use --from-key for an open range")
	case s.NArg() == 2:
		q.keys = keys.Range{Key: []byte(key), End: []byte(end)}
	default:
		q.keys, q.single = keys.Range{Key: []byte(key)}, true
	}
	return q, nil
}

// notFound returns the result that no key matches.
func (q *keyQuery) notFound(format string, a ...any) error {
	key, end := Visible([]byte(q.Args().Get(0)), false), Visible([]byte(q.Args().Get(1)), false)
	what := "key " + key
	switch {
	case key == "":
		what = "keys"
	case q.Bool("prefix"):
		what = "keys with prefix " + key
	case q.Bool("from-key"):
		what = "keys from " + key + " on"
	case end != "":
		what = "keys from " + key + " to " + end
	}
	return command.Wanting(
		"steward keys history shows the changes of a key; `steward backup list`, the restore points",
		"%s %s", what, fmt.Sprintf(format, a...))
}

// viewOptions opens the repository to read keys.
func (q *keyQuery) viewOptions(ctx context.Context) (o backup.ViewOptions, err error) {
	o.Note, o.StandbyCache = func(n string) { q.Note("%s", n) }, command.StandbyCache(q.Session)
	if o.Standby, err = command.StandbyToUse(q.Session); err != nil {
		return o, err
	}
	o.Identities, o.Scratch, o.Repo, err = q.ForReading(ctx)
	return o, err
}

// KeyFormat is how keys and values are printed.
type KeyFormat struct{ hex, keysOnly bool }

// keyJSON has the fields of etcdctl's JSON: bytes are in base64, and zeros left out.
type keyJSON struct {
	Key            []byte `json:"key"`
	CreateRevision int64  `json:"create_revision,omitempty"`
	ModRevision    int64  `json:"mod_revision,omitempty"`
	Version        int64  `json:"version,omitempty"`
	Value          []byte `json:"value,omitempty"`
	Lease          int64  `json:"lease,omitempty"`
}

func (f KeyFormat) keyJSON(kv *revision.KeyValue) *keyJSON {
	if kv == nil {
		return nil
	}
	out := &keyJSON{kv.Key, kv.CreateRevision, kv.ModRevision, kv.Version, kv.Value, kv.Lease}
	if f.keysOnly {
		out.Value = nil
	}
	return out
}

// hexEscapes turns 0x61 0x62 into \x61\x62.
var hexEscapes = strings.NewReplacer("0x", `\x`, " ", "")

// escape returns bytes in the format that the flags choose. With lines, line breaks and tabs stay unchanged.
func (f KeyFormat) escape(b []byte, lines bool) string {
	if !f.hex {
		return Visible(b, lines)
	}
	return hexEscapes.Replace(fmt.Sprintf("%# x", b))
}

// shortMax is how many bytes of a value are shown on one line.
const shortMax = 100

// Shorten returns the beginning of a value for one line, and its length.
func (f KeyFormat) Shorten(b []byte) string {
	if len(b) <= shortMax {
		return f.escape(b, false)
	}
	return fmt.Sprintf("%s... (%d bytes)", f.escape(b[:shortMax], false), len(b))
}

// Visible makes bytes safe for a terminal, reversibly: unprintable ones become \xNN. With lines, line breaks,
// tabs and backslashes stay unchanged.
func Visible(b []byte, lines bool) string {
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

// stream prints a list of any length: as text, or as one JSON document with the fields of head, the list, and
// the fields of a foot.
type stream[T any] struct {
	w    *bufio.Writer
	head any
	list string
	text func(v T) string // nil for JSON
	json func(v T) any
	N    int
	bars *term.Bars
}

func NewStream[T any](c *command.Call, head any, list string, text func(T) string, json func(T) any) *stream[T] {
	if c.JSON() {
		text = nil
	}
	return &stream[T]{bufio.NewWriter(c.Stdout), head, list, text, json, 0, c.Bars}
}

// Add prints one element.
func (s *stream[T]) Add(v T) error {
	if s.N++; s.N == 1 {
		s.bars.Close(true)
	}
	if s.text != nil {
		_, err := s.w.WriteString(s.text(v))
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

func (s *stream[T]) begin() error {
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
func (s *stream[T]) End(foot any) error {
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
