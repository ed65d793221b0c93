package hint

import (
	"regexp"
	"strings"
)

// wordPattern is a word as [Command.String] prints it. A final comma or colon is prose.
const wordPattern = `(?:'[^']*'(?:\\''[^']*')*|[\w/.:,@+=-]*[\w/.@+=-])`

var (
	printedWord    = regexp.MustCompile(wordPattern)
	printedCommand = regexp.MustCompile(
		"(?:^|[:;|&] |, or |[(`])(steward [a-z-]+(?: " + wordPattern + ")*)(?:$|[;)`]|[,:] | [ |&(])")
	unquote = strings.NewReplacer(`'\''`, "'", "'", "")
)

// Parse finds the steward commands in advice that has passed through a string of a released API. A command
// stands between punctuation, as in "then: steward health; ...". The result prints as the same string.
func Parse(advice string) (t Text) {
	for {
		at := printedCommand.FindStringSubmatchIndex(advice)
		if at == nil {
			return Join("", t, Plain(advice))
		}
		line := advice[at[2]:at[3]]
		var found part
		for _, word := range printedWord.FindAllString(line, -1) {
			found.command.Words = append(found.command.Words, unquote.Replace(word))
		}
		if found.command.String() != line {
			found = part{prose: line}
		}
		t.parts, advice = append(t.parts, part{prose: advice[:at[2]]}, found), advice[at[3]:]
	}
}
