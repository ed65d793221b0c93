package manual

import (
	"fmt"
	"os"
	"strings"

	"etcd-steward/integration/lab"
)

// Table fails the test unless the page has these rows between the lines "<!-- NAME -->" and "<!-- end -->".
// The first row has the titles. With STEWARD_UPDATE=1 it writes them there: read the difference.
func Table(t Reporter, page, name string, rows [][]string) {
	t.Helper()
	if err := checkTable(lab.Path(page), name, rows, os.Getenv("STEWARD_UPDATE") != ""); err != nil {
		t.Errorf("%s: table %s: %v", page, name, err)
	}
}

func checkTable(path, name string, rows [][]string, update bool) error {
	want, err := markdown(rows)
	if err != nil {
		return err
	}
	text, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	begin := "<!-- " + name + " -->\n"
	const end = "<!-- end -->"
	before, rest, _ := strings.Cut(string(text), begin)
	have, after, found := strings.Cut(rest, end)
	switch {
	case !found || strings.Contains(have, "<!--"): // or an update would reach the next table's end
		return fmt.Errorf("the page lacks %q or its %q", begin, end)
	case have == want:
		return nil
	case !update:
		return fmt.Errorf("the page is stale; STEWARD_UPDATE=1 writes these rows:\n%s", want)
	}
	return os.WriteFile(path, []byte(before+begin+want+end+after), 0o644) //nolint:gosec // a public page
}

// markdown returns the table, with one line for each row. The last cell is the description, and is required.
func markdown(rows [][]string) (string, error) {
	var table strings.Builder
	for i, row := range rows {
		if strings.TrimSpace(row[len(row)-1]) == "" {
			return "", fmt.Errorf("%s has no description", row[0])
		}
		for _, cell := range row {
			table.WriteString("| ")
			for word := range strings.FieldsSeq(cell) {
				table.WriteString(strings.ReplaceAll(word, "|", `\|`) + " ")
			}
		}
		table.WriteString("|\n")
		if i == 0 {
			table.WriteString(strings.Repeat("|---", len(row)) + "|\n")
		}
	}
	return table.String(), nil
}
