package command

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"etcd-steward/internal/term"
)

type helpLevel int

const (
	noHelp    helpLevel = iota
	shortHelp           // fits a screen
	fullHelp            // has everything, and each flag on one line, for grep
)

const (
	helpWidth  = 80
	helpMargin = "   "
	// labelWidth bounds the left column of the short help. A longer label gets a line of its own.
	labelWidth = 26
	// headingWidth is that of the headings that share their line with a text.
	headingWidth = len("USAGE: ")
)

// sharedLines sort the shared flags in the short help. Each stands in the first line that fits it.
var sharedLines = []struct {
	title  string
	groups Groups
}{
	{"general", general | Asking},
	{"S3", Store},
	{"Azure", Azure},
	{"etcd", Etcd},
	{"trust", Signatures | Restoring | Serving},
	{"encryption", Sealing | Opening},
	{"files", Spool | State},
}

func (s *Spec) help(level helpLevel) string {
	blocks := []string{
		strings.Join(term.Wrap(s.fullName()+" - "+s.Summary, helpWidth), "\n"),
		hanging("USAGE:", headingWidth, s.usageLines()), wrapped(s.Help, helpWidth),
	}
	if level == fullHelp {
		blocks = append(blocks, wrapped(s.Details, helpWidth))
	}
	if len(s.Examples) > 0 {
		blocks = append(blocks, "EXAMPLES:\n"+s.exampleLines())
	}
	var options, shared []helpRow
	for _, f := range s.Shown() {
		if level == fullHelp || len(s.Commands) == 0 && f.groups&^DryRun == 0 && !f.rare {
			options = append(options, helpRow{f.label(), s.describe(f)})
		}
	}
	if level == fullHelp {
		options = append(options, helpRow{"--help, -h", "show help"},
			helpRow{"--help-all", "show help with all details and flags"})
	} else if len(s.Commands) == 0 {
		shared = s.namedRows()
	}
	blocks = append(blocks, s.commandSections(level)...)
	blocks = append(blocks, level.section("OPTIONS:", options),
		level.section("MORE OPTIONS (explained by --help-all):", shared))
	return paragraphs(blocks...) + "\n"
}

// commandSections returns the commands of a group, below one heading for each task.
func (s *Spec) commandSections(level helpLevel) (sections []string) {
	var headings []string
	rows := map[string][]helpRow{}
	for _, c := range s.Commands {
		if c.Hidden {
			continue
		}
		heading := strings.TrimSpace("COMMANDS "+c.Task) + ":"
		if rows[heading] == nil {
			headings = append(headings, heading)
		}
		names := append([]string{c.Name}, c.Aliases...)
		rows[heading] = append(rows[heading], helpRow{strings.Join(names, ", "), c.Summary})
	}
	for _, heading := range headings {
		sections = append(sections, level.section(heading, rows[heading]))
	}
	return sections
}

func paragraphs(blocks ...string) string {
	return strings.Join(slices.DeleteFunc(blocks, func(b string) bool { return b == "" }), "\n\n")
}

func (s *Spec) usageLines() string {
	if len(s.Commands) > 0 {
		return cmp.Or(s.Usage, s.fullName()+" COMMAND [flags] [arguments]")
	}
	return cmp.Or(s.Usage, strings.TrimSpace(s.fullName()+" "+s.Args)+" [flags]")
}

func (s *Spec) exampleLines() string {
	if len(s.Examples) == 0 {
		return ""
	}
	return helpMargin + strings.ReplaceAll(strings.Join(s.Examples, "\n"), "\n", "\n"+helpMargin)
}

// namedRows returns the flags that the short help only names.
func (s *Spec) namedRows() (rows []helpRow) {
	shown, listed := s.Shown(), Groups(0)
	var rare []string
	for _, f := range s.Flags {
		if f.rare {
			rare = append(rare, "--"+f.Name())
		}
	}
	if rare != nil {
		rows = append(rows, helpRow{"advanced", strings.Join(rare, " ")})
	}
	for _, line := range sharedLines {
		var names []string
		for _, f := range shown {
			if f.groups&line.groups != 0 && f.groups&listed == 0 {
				names = append(names, "--"+f.Name())
			}
		}
		if listed |= line.groups; names != nil {
			rows = append(rows, helpRow{line.title, strings.Join(names, " ")})
		}
	}
	return rows
}

// label returns the spellings of a flag, as in "--output FORMAT, -o FORMAT".
func (f *Flag) label() string {
	var all []string
	for _, name := range f.names {
		dashes := strings.Repeat("-", min(len(name), 2))
		all = append(all, strings.TrimSpace(dashes+name+" "+f.Placeholder()))
	}
	return strings.Join(all, ", ")
}

// describe returns what the command's help says about a flag.
func (s *Spec) describe(f *Flag) string {
	text := strings.Replace(f.usage, "`", "", 2)
	if f.usage == outputUsage && s.Uses&ObjectFormats != 0 {
		text += "; name prints only names, and jsonpath=TEMPLATE only some fields"
	}
	if f.defaultText != "" {
		text += " (default: " + f.defaultText + ")"
	}
	if f.env != "" {
		text += " [$" + f.env + "]"
	}
	return text
}

type helpRow struct{ label, text string }

// section returns rows in two columns below a heading; "" without rows.
func (level helpLevel) section(heading string, rows []helpRow) string {
	if len(rows) == 0 {
		return ""
	}
	width := 0
	for _, r := range rows {
		if len(r.label) <= labelWidth {
			width = max(width, len(r.label))
		}
	}
	lines := []string{heading}
	for _, r := range rows {
		if level == fullHelp {
			lines = append(lines, fmt.Sprintf("%s%-*s  %s", helpMargin, width, r.label, r.text))
		} else {
			lines = append(lines, hanging(helpMargin+r.label+" ", len(helpMargin)+width+2, r.text))
		}
	}
	return strings.Join(lines, "\n")
}

// hanging returns a label, and a text that is wrapped to the right of a column.
func hanging(label string, column int, text string) string {
	var lines []string
	if len(label) >= column {
		lines, label = []string{strings.TrimRight(label, " ")}, ""
	}
	for paragraph := range strings.SplitSeq(text, "\n") {
		for _, line := range term.Wrap(paragraph, helpWidth-column) {
			lines, label = append(lines, fmt.Sprintf("%-*s%s", column, label, line)), ""
		}
	}
	return strings.Join(lines, "\n")
}

// wrapped breaks the paragraphs of a help text into lines. Indented lines, such as examples, stay unchanged.
func wrapped(text string, width int) string {
	var out, paragraph []string
	for line := range strings.SplitSeq(text+"\n", "\n") {
		if line != "" && line[0] != ' ' {
			paragraph = append(paragraph, line)
			continue
		}
		if paragraph != nil {
			out = append(out, term.Wrap(strings.Join(paragraph, " "), width)...)
			paragraph = nil
		}
		out = append(out, line)
	}
	return strings.TrimRight(strings.Join(out, "\n"), "\n")
}
