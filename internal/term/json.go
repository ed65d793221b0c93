package term

import (
	"fmt"
	"io"
	"slices"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"
)

// SafeJSON escapes the characters that JSON allows in strings, but that terminals obey. The values stay the
// same. Each write must consist of whole characters, as those of a json.Encoder do.
type SafeJSON struct{ io.Writer }

// Write implements io.Writer.
func (w SafeJSON) Write(text []byte) (int, error) {
	plain := slices.IndexFunc(text, func(b byte) bool { return b >= unicode.MaxASCII })
	if plain < 0 {
		return w.Writer.Write(text)
	}
	out := append(make([]byte, 0, len(text)), text[:plain]...)
	for _, r := range string(text[plain:]) {
		if r < unicode.MaxASCII || unicode.IsPrint(r) {
			out = utf8.AppendRune(out, r)
			continue
		}
		for _, unit := range utf16.AppendRune(nil, r) {
			out = fmt.Appendf(out, `\u%04x`, unit)
		}
	}
	if _, err := w.Writer.Write(out); err != nil {
		return 0, err
	}
	return len(text), nil
}
