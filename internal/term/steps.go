package term

import (
	"slices"
	"strings"
)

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
