package doctor

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"regexp"
	"strconv"
	"strings"
	"time"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// lineMax bounds what is kept of a line. Only lines that quote requests are so long.
const lineMax = 64 << 10

// line is a line without what its carrier put around it.
type line struct {
	text   []byte // valid until the next line is read
	number int64
	count  int64     // without the lines that are only fields of journalctl's export
	at     time.Time // of the line, or of the last line that has a time; zero: none has
}

// reader reads lines of any length in bounded memory.
type reader struct {
	in     *bufio.Reader
	now    time.Time
	number int64
	cut    int64
	last   time.Time
	buf    []byte
	count  int64
	// export: the log is from journalctl -o export, with a line for each field.
	export bool
	// part is the beginning of a line that a container runtime has split.
	part []byte
}

func newReader(r io.Reader, now time.Time) *reader {
	return &reader{in: plainText(r), now: now}
}

// Lines calls visit for each line of a log, without its wrapping. The text is valid only during the call. The
// time is that of the last line that has one, or zero.
func Lines(ctx context.Context, in io.Reader, visit func(text []byte, at time.Time)) error {
	for r := newReader(in, time.Now()); ctx.Err() == nil; {
		l, err := r.next()
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		visit(l.text, l.at)
	}
	return context.Cause(ctx)
}

// next returns the next line, or io.EOF.
func (r *reader) next() (line, error) {
	for {
		raw, err := r.readRaw()
		if errors.Is(err, io.EOF) && len(r.part) > 0 { // the log ends in the middle of a line
			text := r.part
			r.part = nil
			return line{text: text, number: r.number, count: r.count + 1, at: r.last}, nil
		}
		if err != nil {
			return line{}, err
		}
		if string(raw) == "{" {
			raw = r.readObject()
		}
		whole := false
		text, at, partial := unwrap(raw)
		r.export = r.export || bytes.HasPrefix(raw, []byte("__REALTIME_TIMESTAMP="))
		if r.export && field.Match(raw) {
			r.setTime(at)
			continue
		}
		if bytes.IndexByte(text, 0x1b) >= 0 {
			text = colours.ReplaceAll(text, nil)
		}
		if len(r.part) > 0 || partial {
			r.part = append(r.part, text[:min(len(text), max(0, lineMax-len(r.part)))]...)
			if partial {
				r.setTime(at)
				continue
			}
			text, whole = r.part, true
		}
		if at.IsZero() {
			at = timeOf(string(text[:min(len(text), 256)]), r.now)
		}
		r.setTime(at)
		if whole { // the caller uses its bytes until the next call
			r.part = r.part[:0]
		}
		r.count++
		return line{text: text, number: r.number, count: r.count, at: r.last}, nil
	}
}

var (
	colours = regexp.MustCompile("\x1b\\[[0-9;]*m")
	// field matches all fields but MESSAGE.
	field = regexp.MustCompile(`^(_[A-Z0-9_]*|[A-LN-Z][A-Z0-9_]*|M[A-DF-Z][A-Z0-9_]*|MESSAGE_ID)=`)
)

// readObject returns a JSON object that jq or journalctl -o json-pretty has spread over several lines, whose
// first one was read.
func (r *reader) readObject() []byte {
	out := []byte("{")
	for ended := false; !ended; {
		first, err := r.in.Peek(1)
		if err != nil || bytes.IndexByte([]byte(" \t}"), first[0]) < 0 {
			return out // not such an object
		}
		ended = first[0] == '}'
		raw, err := r.readRaw()
		if err != nil {
			return out
		}
		if len(out)+len(raw) <= lineMax {
			out = append(out, bytes.TrimSpace(raw)...)
		}
	}
	var compact bytes.Buffer
	if json.Compact(&compact, out) == nil {
		return compact.Bytes()
	}
	return out
}

func (r *reader) setTime(at time.Time) {
	if !at.IsZero() {
		r.last = at.UTC()
	}
}

// readRaw returns the beginning of the next line, without the line end.
func (r *reader) readRaw() ([]byte, error) {
	r.buf = r.buf[:0]
	cut, any := false, false
	for {
		piece, err := r.in.ReadSlice('\n')
		any = any || len(piece) > 0
		if free := lineMax - len(r.buf); len(bytes.TrimRight(piece, "\r\n")) > free {
			piece, cut = piece[:free], true
		}
		r.buf = append(r.buf, piece...)
		switch {
		case errors.Is(err, bufio.ErrBufferFull):
			continue
		case err != nil && (!errors.Is(err, io.EOF) || !any):
			return nil, err
		}
		r.number++
		if cut {
			r.cut++
		}
		return bytes.TrimRight(r.buf, "\r\n"), nil
	}
}

// layouts are those of the times at the beginning of lines: zap's, journald's short-iso, and capnslog's.
var layouts = []string{
	time.RFC3339Nano, "2006-01-02T15:04:05.999999999Z0700",
	"2006-01-02 15:04:05.999999999",
}

// timeOf returns the time in a line: zap's ts, or one at its beginning. It is zero if there is none.
func timeOf(text string, now time.Time) time.Time {
	if _, rest, ok := strings.Cut(text, `"ts":"`); ok {
		if stamp, _, ok := strings.Cut(rest, `"`); ok {
			return parseTime(stamp)
		}
	}
	word, rest, _ := strings.Cut(text[:min(len(text), 64)], " ")
	word, _, _ = strings.Cut(word, "\t")
	if at := parseTime(word); !at.IsZero() {
		return at
	}
	if second, _, ok := strings.Cut(rest, " "); ok && len(word) == len("2006-01-02") {
		return parseTime(word + " " + second)
	}
	// klog: E0228 03:26:52.749781
	if len(text) > 0 && strings.IndexByte("IWEF", text[0]) >= 0 {
		if at := latest("0102 15:04:05", text[1:], now); !at.IsZero() {
			return at
		}
	}
	return latest("Jan _2 15:04:05", text, now) // syslog: Nov 28 03:16:00
}

func parseTime(s string) time.Time {
	if len(s) < len("2006-01-02T15:04:05") {
		return time.Time{}
	}
	for _, l := range layouts {
		if at, err := time.Parse(l, s); err == nil {
			return at
		}
	}
	return time.Time{}
}

// latest returns the last moment, not in the future, of the time without a year that a text begins with.
func latest(layout, text string, now time.Time) time.Time {
	at, err := time.ParseInLocation(layout, text[:min(len(text), len(layout))], now.Location())
	if err != nil {
		return time.Time{}
	}
	at = at.AddDate(now.Year(), 0, 0)
	if at.After(now.Add(24 * time.Hour)) {
		at = at.AddDate(-1, 0, 0)
	}
	return at
}

// Docker splits long lines into pieces of 16 KiB. Bytes that are not UTF-8 grow in its JSON.
const (
	dockerPiece = 16 << 10
	dockerGrown = dockerPiece + 64
)

// unwrap removes what a container runtime or journald puts around a line: CRI's "TIME stderr F ", Docker's
// JSON, and journalctl's JSON and export formats. partial reports that the next line continues this one.
func unwrap(raw []byte) (text []byte, at time.Time, partial bool) {
	if bytes.HasPrefix(raw, []byte(`{"log":`)) {
		var d struct {
			Log  string    `json:"log"`
			Time time.Time `json:"time"`
		}
		if err := json.Unmarshal(raw, &d); err == nil {
			// Log shippers omit the line's end, so that alone does not mean a piece.
			piece := !strings.HasSuffix(d.Log, "\n") && len(d.Log) >= dockerPiece && len(d.Log) < dockerGrown
			return []byte(strings.TrimRight(d.Log, "\r\n")), d.Time, piece
		}
	}
	if bytes.HasPrefix(raw, []byte("{")) && bytes.Contains(raw, []byte(`"MESSAGE":`)) ||
		bytes.Contains(raw, []byte(`"MESSAGE" :`)) {
		var d struct {
			Message message `json:"MESSAGE"`
			Micros  int64   `json:"__REALTIME_TIMESTAMP,string"`
		}
		if err := json.Unmarshal(raw, &d); err == nil && len(d.Message) > 0 {
			return d.Message, time.UnixMicro(d.Micros), false
		}
	}
	if text, ok := bytes.CutPrefix(raw, []byte("MESSAGE=")); ok {
		return text, time.Time{}, false
	}
	if micros, ok := bytes.CutPrefix(raw, []byte("__REALTIME_TIMESTAMP=")); ok {
		if n, err := strconv.ParseInt(string(micros), 10, 64); err == nil {
			return raw, time.UnixMicro(n), false
		}
	}
	stamp, rest, _ := bytes.Cut(raw, []byte(" "))
	for _, stream := range []string{"stderr F ", "stdout F ", "stderr P ", "stdout P "} {
		if text, ok := bytes.CutPrefix(rest, []byte(stream)); ok {
			if at, err := time.Parse(time.RFC3339Nano, string(stamp)); err == nil {
				return text, at, stream[len("stderr ")] == 'P'
			}
		}
	}
	return raw, time.Time{}, false
}

// message is a text of journald's, or a list of bytes if the line has control characters such as colours.
type message []byte

// UnmarshalJSON implements json.Unmarshaler.
func (m *message) UnmarshalJSON(b []byte) error {
	var text string
	if err := json.Unmarshal(b, &text); err == nil {
		*m = message(text)
		return nil
	}
	var list []uint16 // []byte would be base64
	if err := json.Unmarshal(b, &list); err != nil {
		return err
	}
	for _, c := range list {
		*m = append(*m, byte(c))
	}
	return nil
}

// plainText returns a reader of UTF-8, also for a file that PowerShell has written as UTF-16.
func plainText(r io.Reader) *bufio.Reader {
	return bufio.NewReaderSize(transform.NewReader(r, unicode.BOMOverride(transform.Nop)), 64<<10)
}
