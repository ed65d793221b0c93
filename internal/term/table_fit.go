package term

import (
	"math"
	"slices"
	"strconv"
	"strings"
)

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
