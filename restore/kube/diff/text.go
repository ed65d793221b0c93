package diff

import (
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"

	"etcd-steward/internal/term"
)

const (
	// maxValue and maxPath are how many bytes String shows.
	maxValue, maxPath = 100, 300
	// leadIn is how many bytes of a long value are shown before the first difference.
	leadIn = 24
)

// String returns one line of bounded length that is safe to print: `spec.replicas: 1 -> 5`. Long values are
// cut to the part where they begin to differ.
func (f Field) String() string {
	a, b := valueText(f.Before), valueText(f.After)
	from := 0
	if max(len(a), len(b)) > maxValue {
		for from < min(len(a), len(b)) && a[from] == b[from] {
			from++
		}
		from = max(0, from-leadIn)
	}
	return fieldLine(excerpt(f.Path, 0, maxPath), excerpt(a, from, maxValue), excerpt(b, from, maxValue))
}

// Full is String with whole values.
func (f Field) Full() string { return fieldLine(f.Path, valueText(f.Before), valueText(f.After)) }

func fieldLine(path, before, after string) string {
	return term.Clean(path + ": " + before + " -> " + after)
}

// excerpt returns about n bytes of a text, with dots where it was cut.
func excerpt(text string, from, n int) string {
	for from > 0 && !utf8.RuneStart(text[from]) {
		from--
	}
	if from > 0 {
		text = "..." + text[from:]
	}
	if len(text) > n {
		text = strings.ToValidUTF8(text[:n], "") + "..."
	}
	return text
}

func valueText(v any) string {
	switch v {
	case nil:
		return "(none)"
	case Hidden:
		return Hidden
	}
	var out strings.Builder
	enc := json.NewEncoder(&out)
	enc.SetEscapeHTML(false)
	if enc.Encode(v) != nil {
		return fmt.Sprint(v)
	}
	return strings.TrimSuffix(out.String(), "\n")
}

// pathText returns a path for people. Names are cut, because each is copied for all fields below it.
func pathText(path []step) string {
	var out strings.Builder
	for _, s := range path {
		switch name := excerpt(s.name, 0, maxName); {
		case !s.inList && name != "" && !strings.ContainsFunc(name, needsQuotes):
			out.WriteString("." + name)
		case !s.inList:
			out.WriteString("[" + strconv.Quote(name) + "]")
		case s.index == everyItem:
			out.WriteString("[*]." + s.by)
		case s.by != "":
			id := excerpt(fmt.Sprint(fieldOf(s.item, s.by)), 0, maxName)
			fmt.Fprintf(&out, "[%s=%s]", s.by, term.Clean(id))
		default:
			fmt.Fprintf(&out, "[%d]", s.index)
		}
	}
	return strings.TrimPrefix(out.String(), ".")
}

// maxName is the length of the longest label: a DNS name, a slash and 63 characters.
const maxName = 317

func needsQuotes(r rune) bool {
	return (r < 'a' || r > 'z') && (r < 'A' || r > 'Z') && (r < '0' || r > '9') && r != '_' && r != '-'
}
