package diff

import (
	"cmp"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"

	"etcd-steward/internal/term"
)

// Table returns groups as a table. It has columns for moved and unreadable objects only if there are any.
func Table(groups []*Group) *term.Table {
	t := term.NewTable("namespace", "kind", "+type", ">added", ">removed", ">changed", ">moved",
		">unreadable")
	var total Counts
	for _, g := range groups {
		total.Moved += g.Moved
		total.Unreadable += g.Unreadable
	}
	unlessNone := func(n, all int) any {
		if all == 0 {
			return ""
		}
		return n
	}
	for _, g := range groups {
		t.Row(cmp.Or(g.Namespace, "-"), cmp.Or(g.Kind, g.Type), g.Type, g.Added, g.Removed, g.Changed,
			unlessNone(g.Moved, total.Moved), unlessNone(g.Unreadable, total.Unreadable))
	}
	return t
}

// Title returns one line with the change, the object and its managers. It is safe to print.
func (d *Object) Title() string {
	title := fmt.Sprintf("%-7s %s", d.Change, d.Ref)
	if len(d.Managers) > 0 {
		title += "  (by " + strings.Join(d.Managers, ", ") + ")"
	}
	return title
}

// fieldsShown is how many fields of an object are printed by default.
const fieldsShown = 20

// Details returns the note and the fields as indented lines that are safe to print. Unless wide is set, long
// values and long lists of fields are cut.
func (d *Object) Details(wide bool) string {
	var out strings.Builder
	if d.Warning != "" {
		out.WriteString("    warning: " + d.Warning + "\n")
	}
	if d.Note != "" {
		out.WriteString("    note: " + d.Note + "\n")
	}
	text := Field.String
	if wide {
		text = Field.Full
	}
	for i, f := range d.Fields {
		if i == fieldsShown && !wide {
			fmt.Fprintf(&out, "    and %d more; -o wide shows all\n", len(d.Fields)-i)
			break
		}
		out.WriteString("    " + text(f) + "\n")
	}
	return out.String()
}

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
