package command

import (
	"fmt"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"etcd-steward/backup/rebuild"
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
