package term

import (
	"io"
	"os"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/term"
)

// Width returns the columns of a terminal. For anything else it is 0, so that scripts find each message on
// one line.
func Width(w io.Writer) int {
	f, ok := w.(*os.File)
	if !ok {
		return 0
	}
	width, _, _ := term.GetSize(int(f.Fd()))
	return width
}

// Fit folds a text for the terminal that it is written to.
func Fit(w io.Writer, text string, commands ...string) string {
	return Fold(text, Width(w), commands...)
}

// foldMin is the least width at which folding helps.
const foldMin = 40

var (
	// A token has its leading spaces. A time, a size, a quoted text and a flag with a number are one each.
	token = regexp.MustCompile(` *(?:\S*\d{4}-\d\d-\d\d \d\d:\d\d\S*|[\d.]+ [KMGT]?i?B\b\S*|--[a-z-]+ \d\S*|` +
		"(?:\"[^\"]*\"|`[^`]*`|\\B'[^']*'(?:\\\\''[^']*')*\\B|\\S)+)")
	// margin matches what continued lines are aligned after: a label in a column of its own, an item's
	// number, or indentation.
	margin = regexp.MustCompile(`^(?: *\S{1,16}(?: \S{1,8}:)?  +| {2,}next: | *\d+[.)] | *)`)
)

// Fold breaks the lines of a text that are longer than width, between words. None of the commands is broken,
// so that it can be pasted. People copy whole lines, so a command that begins one has it to itself, without
// the comma or semicolon of its sentence.
func Fold(text string, width int, commands ...string) string {
	if width < foldMin {
		return text
	}
	var out strings.Builder
	for line := range strings.Lines(text) {
		body := strings.TrimSuffix(line, "\n")
		if widthOf(body) > width {
			line = foldLine(body, width, commands) + line[len(body):]
		}
		out.WriteString(line)
	}
	return out.String()
}

func foldLine(line string, width int, commands []string) string {
	left := margin.FindString(line)
	indent := max(2, min(widthOf(left), width/3))
	var lines []string
	current, isCommand := left, false
	for i, piece := range unbreakable(line[len(left):], commands) {
		bare := strings.TrimLeft(piece, " ")
		fits := widthOf(current)+widthOf(piece) <= width || i == 0 && widthOf(bare) > width
		if fits && !isCommand && (i > 0 || strings.TrimSpace(left) != "") {
			current += piece
			continue
		}
		if bare, isCommand = asCommand(bare, commands); fits && i == 0 {
			current += bare
			continue
		}
		spare := width - widthOf(bare)
		if done := strings.TrimRight(current, " "); done != "" {
			lines = append(lines, done)
		}
		spaces := indent
		if spare >= 0 { // the indentation must not push a long word over the edge
			spaces = min(indent, spare)
		}
		current = strings.Repeat(" ", spaces) + bare
	}
	return strings.Join(append(lines, current), "\n")
}

// asCommand returns a piece without its punctuation if the rest is a command. Flags that prose names are none.
func asCommand(piece string, commands []string) (_ string, isCommand bool) {
	bare := strings.TrimRight(piece, ",;")
	if strings.HasPrefix(bare, "-") || !slices.Contains(commands, bare) {
		return piece, false
	}
	return bare, true
}

// A word is a token of a line, with its leading spaces.
type word struct {
	text string
	// inCommand is set if those spaces are within a command.
	inCommand bool
}

func wordsOf(line string, commands []string) (all []word) {
	within := make([]bool, len(line))
	for _, c := range commands {
		for from := 0; c != "" && strings.Contains(line[from:], c); from += len(c) {
			from += strings.Index(line[from:], c)
			for i := 1; i < len(c); i++ {
				within[from+i] = true
			}
		}
	}
	for _, at := range token.FindAllStringIndex(line, -1) {
		all = append(all, word{line[at[0]:at[1]], within[at[0]]})
	}
	return all
}

// unbreakable returns the words of a line, with each of the commands as one.
func unbreakable(line string, commands []string) (pieces []string) {
	for _, w := range wordsOf(line, commands) {
		if w.inCommand {
			pieces[len(pieces)-1] += w.text
		} else {
			pieces = append(pieces, w.text)
		}
	}
	return pieces
}

// Words returns the words of a text, where each of some commands counts as one.
func Words(text string, commands ...string) []string {
	all := unbreakable(strings.Join(strings.Fields(text), " "), commands)
	for i := range all {
		all[i] = strings.TrimSpace(all[i])
	}
	return all
}

// Continue is for a column of fixed width, where [Fold] would let a long command run over. It returns the
// lines of a text. One that ends within a command gets a backslash, beyond the width.
func Continue(text string, width int, commands ...string) (lines []string) {
	short := slices.DeleteFunc(slices.Clone(commands), func(c string) bool {
		return widthOf(c) > width || strings.Contains(c, " --")
	})
	for _, w := range paired(wordsOf(text, commands), wordsOf(text, short), width) {
		last := len(lines) - 1
		if last >= 0 && widthOf(lines[last]+w.text) <= width {
			lines[last] += w.text
			continue
		}
		if w.inCommand {
			lines[last] += ` \`
		}
		lines = append(lines, strings.TrimLeft(w.text, " "))
	}
	return lines
}

// paired joins the words that are read together: a program and its first argument, a flag and its value, and
// those that are in a command according to short.
func paired(words, short []word, width int) (all []word) {
	for i, w := range words {
		if i == 0 {
			all = append(all, w)
			continue
		}
		before := strings.TrimLeft(words[i-1].text, " ")
		isProgram := w.inCommand && !words[i-1].inCommand
		lacksValue := strings.HasPrefix(before, "--") && !strings.Contains(before, " ")
		isPair := (isProgram || lacksValue) && !strings.HasPrefix(w.text, " -")
		if short[i].inCommand || (isPair && widthOf(before+w.text) <= width) {
			all[len(all)-1].text += w.text
		} else {
			all = append(all, w)
		}
	}
	return all
}
