package command

import (
	"fmt"
	"slices"
	"strings"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/input"
)

// A typedWord is a word of a command line that is no flag.
type typedWord struct {
	text string
	// mayBeValue says that it follows a flag which may take a value in another tool, as in "-r REPOSITORY".
	mayBeValue bool
}

// typedWords returns the words of a command line that can name a command.
func (t *Tree) typedWords(line []string) (words []typedWord) {
	open := "" // the flag before a word, unless it has its value
	for _, arg := range line {
		flag := open
		open = ""
		switch {
		case strings.HasPrefix(arg, "-") && strings.Contains(arg, "="):
		case strings.HasPrefix(arg, "-"):
			open = arg
		case arg == "help", flag != "" && t.takesValue[input.FlagName(flag)]:
		default:
			words = append(words, typedWord{arg, flag != "" && t.Root.Find(arg) == nil})
		}
	}
	return words
}

func beginWith(words []typedWord, phrase []string) bool {
	for _, w := range words {
		switch {
		case len(phrase) == 0:
			return true
		case w.text == phrase[0]:
			phrase = phrase[1:]
		case !w.mayBeValue:
			return false
		}
	}
	return len(phrase) == 0
}

// equivalentOf returns the longest phrase of the table that a command line begins with, and its advice.
func (t *Tree) equivalentOf(line []string) (longest []string, advice hint.Text) {
	words := t.typedWords(line)
	for _, e := range equivalents {
		for text := range strings.SplitSeq(e.phrases, ",") {
			phrase := strings.Fields(text)
			if len(phrase) > len(longest) && beginWith(words, phrase) {
				longest = phrase
				advice = e.advice
			}
		}
	}
	return longest, advice
}

// foreignCommand returns the error for a line with another tool's command, and nil for any other line.
func (t *Tree) foreignCommand(line []string) error {
	phrase, advice := t.equivalentOf(line)
	if phrase == nil || t.hasCommand(phrase) {
		return nil
	}
	return fail.New(fail.Usage, fmt.Errorf("unknown command `%s %s`", program, strings.Join(phrase, " ")), advice)
}

func (t *Tree) hasCommand(path []string) bool {
	return slices.ContainsFunc(t.Root.All(), func(s *Spec) bool { return slices.Equal(s.path, path) })
}

// adviceWithin returns what to type instead of a line that gets no further than a command or a group.
func (t *Tree) adviceWithin(s *Spec, line []string) hint.Text {
	phrase, advice := t.equivalentOf(line)
	if phrase == nil || len(phrase) < len(s.path) {
		return s.helpCommand()
	}
	return advice
}
