package term

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/jedib0t/go-pretty/v6/text"
)

const (
	pageWidth = 80
	proseMin  = 16 // narrower columns of prose are not wrapped
	gap       = "  "
)

// Page is an answer for people: tables, fields and lines. Wherever its content came from, it is safe to show
// on a terminal.
type Page struct {
	// Rewrite, if set, returns what Line prints for its arguments.
	Rewrite func(a []any) []any
	// Whole, if set, returns the commands in a line and its arguments, which are not folded.
	Whole func(line string, a []any) []string
	// IsNew, if set, gets each warning of the page, and reports whether the reader has not seen it.
	IsNew func(warning string) bool

	// Wide shows every column. By default tables fit 80 columns.
	Wide bool
	// Width, if set, is that of the terminal. Longer lines are folded, and wider tables are split.
	Width int

	text strings.Builder
}

// String returns the page's text.
func (p *Page) String() string { return p.text.String() }

// Line writes one line.
func (p *Page) Line(format string, a ...any) {
	if false {
		_ = fmt.Sprintf(format, a...) // lets go vet check the callers
	}
	values := a
	if p.Rewrite != nil {
		values = p.Rewrite(a)
	}
	line := strings.TrimRight(Clean(fmt.Sprintf(format, values...)), " ")
	var commands []string
	if p.Whole != nil && p.Width > 0 && widthOf(line) > p.Width {
		commands = p.Whole(line, values)
	}
	p.text.WriteString(Fold(line, p.Width, commands...) + "\n")
}

// Verbatim writes the lines of a file that a person copies from the screen, so that none is folded.
func (p *Page) Verbatim(text string) {
	for line := range strings.Lines(text) {
		p.text.WriteString(strings.TrimRight(Clean(line), " ") + "\n")
	}
}

// Fields writes pairs of a name and a value in two columns. A value without a name continues the one above; a
// name without a value is left out.
func (p *Page) Fields(pairs ...string) {
	width := 0
	for pair := range slices.Chunk(pairs, 2) {
		width = max(width, len(pair[0]))
	}
	for pair := range slices.Chunk(pairs, 2) {
		name, value := pair[0], pair[1]
		if name != "" {
			name += ":"
		}
		if value != "" {
			p.Line("%-*s  %s", width+1, name, value)
		}
	}
}

// Table is a table without lines, so that both awk and people can read it.
type Table struct {
	columns []column
	rows    int
	notes   []string
}

type column struct {
	title              string
	right, wide, prose bool
	width              int
	cells              []string
}

// NewTable returns a table with these columns. A mark before the title says what a column holds: ">" numbers,
// "+" details that only wide pages show, "~" prose, which is wrapped if the table is too wide.
func NewTable(titles ...string) *Table {
	t := &Table{}
	for _, title := range titles {
		c := column{title: strings.ToUpper(strings.TrimLeft(title, "+>~"))}
		marks := title[:len(title)-len(c.title)]
		c.wide, c.right, c.prose = strings.Contains(marks, "+"), strings.Contains(marks, ">"),
			strings.Contains(marks, "~")
		t.columns = append(t.columns, c)
	}
	return t
}

// Row adds a row. Cells that are missing are empty.
func (t *Table) Row(cells ...any) {
	for i := range t.columns {
		t.columns[i].cells = append(t.columns[i].cells, "")
	}
	for i, c := range cells {
		t.columns[i].cells[t.rows] = Clean(fmt.Sprint(c))
	}
	t.rows++
}

// Note adds a line below the table, for text that is too long for a column. An empty text adds none.
func (t *Table) Note(subject, text string) {
	if text != "" {
		t.notes = append(t.notes, subject+": "+text)
	}
}

// Table writes a table under upper-case titles, and its notes. Columns without any content are left out.
func (p *Page) Table(t *Table) {
	for i, block := range p.blocks(t.measured(p.Wide)) {
		if i > 0 {
			p.Line("")
		}
		p.row(block, func(c column) string { return c.title })
		for n := range t.rows {
			p.row(block, func(c column) string { return c.cells[n] })
		}
	}
	for i, note := range t.notes {
		if i == 0 {
			p.Line("")
		}
		p.Line("%s", note)
	}
}

// row writes one row, in as many lines as its longest cell takes.
func (p *Page) row(columns []column, cellOf func(column) string) {
	cells := make([][]string, len(columns))
	lines := 1
	for i, c := range columns {
		cells[i] = []string{cellOf(c)}
		if c.prose {
			cells[i] = Wrap(cellOf(c), c.width)
		}
		lines = max(lines, len(cells[i]))
	}
	for n := range lines {
		var line strings.Builder
		for i, c := range columns {
			cell := ""
			if n < len(cells[i]) {
				cell = cells[i][n]
			}
			align := text.AlignLeft
			if c.right {
				align = text.AlignRight
			}
			line.WriteString(align.Apply(cell, c.width) + gap)
		}
		p.Line("%s", line.String())
	}
}

// widthOf returns the columns that a text takes. The general way is slow: every start of steward wraps all
// help texts, and a table can have a million cells.
func widthOf(s string) int {
	if strings.ContainsFunc(s, func(r rune) bool { return r < ' ' || r > '~' }) {
		return text.StringWidth(s)
	}
	return len(s)
}

// Wrap breaks a text into lines, never inside a word.
func Wrap(s string, width int) []string {
	lines, used := []string{""}, 0
	for _, word := range strings.Fields(s) {
		last, need := &lines[len(lines)-1], widthOf(word)
		switch {
		case *last == "":
			*last, used = word, need
		case used+1+need <= width:
			*last, used = *last+" "+word, used+1+need
		default:
			lines, used = append(lines, word), need
		}
	}
	return lines
}

// measured returns the columns that a page shows, each as wide as its content.
func (t *Table) measured(wide bool) (shown []column) {
	for _, c := range t.columns {
		for _, cell := range c.cells {
			c.width = max(c.width, widthOf(cell))
		}
		if c.width == 0 && t.rows > 0 || c.wide && !wide {
			continue
		}
		c.width = max(c.width, len(c.title))
		shown = append(shown, c)
	}
	return shown
}

// blocks returns the columns as one or more tables. A terminal would break a longer line anywhere, so the
// columns that do not fit continue in a further table.
func (p *Page) blocks(columns []column) [][]column {
	terminal := p.Width
	if terminal < foldMin {
		terminal = math.MaxInt
	}
	preferred := terminal
	if !p.Wide {
		preferred = min(terminal, pageWidth)
	}
	whole := narrowed(columns, preferred)
	if totalWidth(whole) <= terminal {
		return [][]column{whole}
	}
	return split(columns, terminal)
}

// split returns tables of at most width, which all begin with a column that identifies the row. A column that
// is too wide even on its own is wrapped like prose.
func split(columns []column, width int) (all [][]column) {
	key, rest := columns[0], columns[1:]
	if key.width > width/2 || !isUnique(key.cells) {
		key, rest = rowNumbers(len(key.cells)), columns
	}
	for len(rest) > 0 {
		block := []column{key, rest[0]}
		rest = rest[1:]
		if totalWidth(block) > width {
			block[1].prose = true
		}
		for len(rest) > 0 && totalWidth(block)+len(gap)+rest[0].wantedWidth() <= width {
			block = append(block, rest[0])
			rest = rest[1:]
		}
		all = append(all, narrowed(block, width))
	}
	return all
}

func isUnique(cells []string) bool {
	distinct := slices.Compact(slices.Sorted(slices.Values(cells)))
	return len(distinct) == len(cells) && !slices.Contains(cells, "")
}

func rowNumbers(rows int) column {
	c := column{title: "#", right: true, width: len(strconv.Itoa(rows))}
	for i := range rows {
		c.cells = append(c.cells, strconv.Itoa(i+1))
	}
	return c
}

func totalWidth(columns []column) int {
	total := -len(gap)
	for _, c := range columns {
		total += c.width + len(gap)
	}
	return total
}

// narrowed makes the widest columns of prose narrower, until the table fits width or a word would not.
func narrowed(columns []column, width int) []column {
	total := totalWidth(columns)
	if total <= width {
		return columns
	}
	columns = slices.Clone(columns)
	least := make([]int, len(columns))
	for i, c := range columns {
		least[i] = c.leastWidth()
	}
	for ; total > width; total-- {
		widest := &column{}
		for i := range columns {
			if columns[i].width > max(least[i], widest.width) {
				widest = &columns[i]
			}
		}
		widest.width--
	}
	return columns
}

// wantedWidth returns the space that a column needs to join a table that was split.
func (c column) wantedWidth() int { return min(c.width, max(c.leastWidth(), 2*proseMin)) }

// leastWidth returns how narrow a column can become.
func (c column) leastWidth() int {
	if !c.prose {
		return c.width
	}
	least := max(proseMin, len(c.title))
	for _, cell := range c.cells {
		for word := range strings.FieldsSeq(cell) {
			least = max(least, widthOf(word))
		}
	}
	return least
}

// RepeatedFields returns one field for each value, the first one with the name.
func RepeatedFields[V any](name string, values []V) (fields []string) {
	for _, v := range values {
		fields = append(fields, name, fmt.Sprint(v))
		name = ""
	}
	return fields
}
