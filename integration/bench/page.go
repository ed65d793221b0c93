package main

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"etcd-steward/integration/lab"
	"etcd-steward/internal/term"
)

// The files in referenceDir.
const (
	dataFile = "performance.json"
	pageFile = "performance.md"
	plotFile = "scale.svg"
)

func referenceDir() string { return filepath.Join(lab.Root(), "docs", "reference") }

// headlines are the rows that open the page: the first figure of each part that has the words.
var headlines = []struct{ part, words string }{
	{"snapshot", againstSave},
	{"snapshot", againstPipeline},
	{"snapshot", "anonymous memory"},
	{"scale-size", "anonymous memory"},
	{"live", "p50"},
	{"live", "the longest"},
	{"restore", "local uncompressed file"},
	{"rebuild", "--to-revision"},
	{"cluster", "planning included"},
	{"standby", "from a standby, by rename"},
	{"drill", "`drill`"},
	{"kube-inspect", "`kube get -A`"},
}

const tableHead = "| Figure | Target | Measured | Verdict |\n|---|---|---|---|\n"

// publish updates the page and the plot in dir from the data file.
func publish(dir string) error {
	files, err := render(dir)
	if err != nil {
		return err
	}
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
			return err
		}
	}
	return nil
}

// render returns what the page and the plot must contain, by their names. Of the page, it replaces only the
// text between markers.
func render(dir string) (map[string]string, error) {
	all, err := readResults(dir)
	if err != nil {
		return nil, err
	}
	old, err := os.ReadFile(filepath.Join(dir, pageFile))
	if err != nil {
		return nil, err
	}
	first, err := all.headlineTable()
	if err != nil {
		return nil, err
	}
	page, err := fillBlock(string(old), "headlines", first)
	if err != nil {
		return nil, err
	}
	var panels []panel
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if page, err = fillBlock(page, name, all[name].table()); err != nil {
			return nil, err
		}
		panels = slices.Concat(all[name].Panels, panels) // scale-size above scale-segments
	}
	return map[string]string{pageFile: page, plotFile: drawPanels(panels)}, nil
}

func fillBlock(page, name, text string) (string, error) {
	begin, end := "<!-- bench "+name+" -->", "<!-- end -->"
	before, rest, _ := strings.Cut(page, begin)
	old, after, found := strings.Cut(rest, end)
	if !found || strings.Contains(old, "<!--") {
		return "", fmt.Errorf("%s needs the lines %s and %s", pageFile, begin, end)
	}
	return before + begin + "\n\n" + text + "\n" + end + after, nil
}

func (all results) headlineTable() (string, error) {
	text := tableHead
	for _, h := range headlines {
		r := all[h.part]
		i := slices.IndexFunc(r.Rows, func(f row) bool { return strings.Contains(f.What, h.words) })
		if i < 0 {
			return "", fmt.Errorf("headline %q not found in the result of %s", h.words, h.part)
		}
		text += r.tableRow(r.Rows[i])
	}
	return text, nil
}

// table returns the figures, and below them where they come from.
func (r result) table() string {
	text := tableHead
	for _, f := range r.Rows {
		text += r.tableRow(f)
	}
	commit := "at commit " + r.Commit
	if r.Commit == "" {
		commit = "before commit " + r.PublishedIn
	}
	source := fmt.Sprintf("`%s`, on %s %s (%s).", r.Command, r.Date, commit, r.Hardware)
	if r.Outdated != "" {
		source += " **Outdated:** " + r.Outdated
	}
	return text + "\n" + strings.Join(term.Wrap(strings.TrimSpace(source+" "+r.Note), 110), "\n") + "\n"
}

func (r result) tableRow(f row) string {
	var verdict []string
	if f.Missed {
		verdict = append(verdict, "**missed**")
	} else if f.Target != "" {
		verdict = append(verdict, "met")
	}
	if r.Outdated != "" {
		verdict = append(verdict, "outdated")
	}
	return fmt.Sprintf("| %s | %s | %s | %s |\n", f.What, f.Target, f.Measured, strings.Join(verdict, ", "))
}
