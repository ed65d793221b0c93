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

// Parse finds the steward commands in advice that has passed through a string. A command stands between
// punctuation, as in "then: steward health; ...". The result prints as the same string.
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

// Parsed returns the advice with the steward commands that [Parse] finds in its prose.
func (t Text) Parsed() (out Text) {
	for _, p := range t.merged() {
		if p.isProse() {
			out.parts = append(out.parts, Parse(p.prose).parts...)
		} else {
			out.parts = append(out.parts, p)
		}
	}
	return out
}

// Behind returns the advice that a struct has kept beside its string. If the struct was stored, or the string
// has been changed, it parses that.
func Behind(kept Text, advice string) Text {
	if kept.String() != advice {
		return Parse(advice)
	}
	return kept
}

// untold matches what seems to be a command in a plain string, up to the end of its clause. It serves
// tables of strings and stored text. Other advice has its commands in braces, and needs no entry here.
var untold = regexp.MustCompile(`(?m)(?:(?:^|[ (])(steward|[a-z-]+ctl|k0s|k3s|kops|rke2)|` +
	`(?:^ *|[:;,] +|\()(cp|etcdutl|fio|helm|kubeadm|mv|oc|openssl|[a-z]+ -[a-zA-Z]+(?:\.[\w-]+)?))` +
	` (?:'[^'\n]*'|"[^"\n]*"|[,:;] -|[,:;]\S|[^,:;\n])+`)

// flagPattern is a flag, with the next word if that is no word of prose.
const flagPattern = `--[a-z0-9-]+(?:=\S+| (?:[^a-z\s(-]|[a-z]+[\d./-]\w)\S*)?`

// flagsToAdd matches flags that prose names, which a person copies into a command.
var flagsToAdd = regexp.MustCompile(flagPattern + `(?: ` + flagPattern + `)*`)

// Whole returns what must not be broken when the advice is printed: its lines, and the flags and what
// seems to be a command in its prose.
func (t Text) Whole() []string {
	all := t.Lines()
	for _, p := range t.merged() {
		for _, at := range untold.FindAllStringSubmatchIndex(p.prose, -1) {
			all = append(all, p.prose[max(at[2], at[4]):at[1]])
		}
		all = append(all, flagsToAdd.FindAllString(p.prose, -1)...)
	}
	return all
}
