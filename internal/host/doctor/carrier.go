package doctor

import (
	"bufio"
	"bytes"
	"encoding/json"
	"io"
	"strconv"
	"strings"
	"time"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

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
