package term

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// TestTableContinues: columns that do not fit follow below, behind a cell that identifies the row.
func TestTableContinues(t *testing.T) {
	for second, want := range map[string]string{
		"m2": `NAME  TIME                   REVISION
m1    2026-03-01 03:05:06Z  1,234,567
m2    2026-03-01 04:05:06Z          8

NAME     SIZE  NOTE
m1    1.5 GiB  the leader
m2       20 B
`,
		"m1": `#  NAME  TIME                   REVISION
1  m1    2026-03-01 03:05:06Z  1,234,567
2  m1    2026-03-01 04:05:06Z          8

#     SIZE  NOTE
1  1.5 GiB  the leader
2     20 B
`,
	} {
		table := NewTable("name", "time", ">revision", "+>size", "+note")
		table.Row("m1", "2026-03-01 03:05:06Z", "1,234,567", "1.5 GiB", "the leader")
		table.Row(second, "2026-03-01 04:05:06Z", 8, "20 B")
		p := Page{Wide: true, Width: 40}
		p.Table(table)
		if diff := cmp.Diff(want, p.String()); diff != "" {
			t.Error(diff)
		}
	}
}

// randomTable returns a table, and the words of its cells. No two words are equal, and none is longer than
// longest.
func randomTable(rng *rand.Rand, longest int) (*Table, []string) {
	var titles, words []string
	for i := range 1 + rng.IntN(14) {
		marks := []string{"", "", ">", "~"}
		titles = append(titles, fmt.Sprint(marks[rng.IntN(len(marks))], "title", i))
	}
	table := NewTable(titles...)
	for range rng.IntN(12) {
		cells := make([]any, len(titles))
		for i := range cells {
			counts := []int{0, 1, 1, 1, 1, 2, 3, 20}
			first := len(words)
			for range counts[rng.IntN(len(counts))] {
				word := fmt.Sprintf("%d,ü", len(words))
				padding := rng.IntN(6)
				if rng.IntN(100) == 0 {
					padding = rng.IntN(longest - widthOf(word) + 1)
				}
				words = append(words, word+strings.Repeat("0", padding))
			}
			cells[i] = strings.Join(words[first:], " ")
		}
		table.Row(cells...)
	}
	return table, words
}

// TestTableBreaksNoWord: whatever the table and the terminal, every word is printed whole, in a line that
// the terminal does not have to break. Without a terminal, a wide table has one line for each row.
func TestTableBreaksNoWord(t *testing.T) {
	for seed := range uint64(500) {
		rng := rand.New(rand.NewPCG(seed, 0))
		p := Page{Wide: rng.IntN(2) == 0, Width: foldMin + rng.IntN(160)}
		table, words := randomTable(rng, p.Width)
		p.Table(table)
		for line := range strings.SplitSeq(p.String(), "\n") {
			if widthOf(line) > p.Width {
				t.Fatalf("seed %d: %q is wider than %d", seed, line, p.Width)
			}
		}
		printed := strings.Fields(p.String())
		for _, word := range words {
			if !slices.Contains(printed, word) {
				t.Fatalf("seed %d: no %q in\n%s", seed, word, p.String())
			}
		}
		piped := Page{Wide: true}
		piped.Table(table)
		if n := strings.Count(piped.String(), "\n"); n != table.rows+1 {
			t.Fatalf("seed %d: %d lines for %d rows", seed, n, table.rows)
		}
	}
}
