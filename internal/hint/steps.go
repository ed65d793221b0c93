package hint

import (
	"regexp"
	"slices"
	"strings"
)

// A Step is a part of a remedy. Any of its fields may be empty.
type Step struct {
	// Condition says when or why the step is taken.
	Condition string
	// Machine says where its commands are typed.
	Machine string
	Do      Text
}

// Text returns the step as advice.
func (s Step) Text() Text {
	machine := Text{[]part{{Prose: s.Machine, IsMachine: true}}}
	return Join(": ", Join(", ", Plain(s.Condition), machine), s.Do)
}

// Remedy returns the advice to take steps, one after the other.
func Remedy(steps ...Step) (all Text) {
	for _, s := range steps {
		all = Join("; ", all, s.Text())
	}
	return all
}

// stepEnd matches the end of a step, or a quoted text, in which none ends. An apostrophe quotes nothing.
var stepEnd = regexp.MustCompile(`; |"[^"]*"|\B'[^']*'\B`)

// Steps returns the steps of advice, which "; " separates in its prose.
func (t Text) Steps() (all []Step) {
	var parts []part
	for _, p := range t.merged() {
		prose, from := p.Prose, 0
		for _, at := range stepEnd.FindAllStringIndex(prose, -1) {
			if prose[at[0]] == ';' {
				all = append(all, stepOf(append(parts, part{Prose: prose[from:at[0]]})))
				parts = nil
				from = at[1]
			}
		}
		p.Prose = prose[from:]
		parts = append(parts, p)
	}
	if len(parts) > 0 {
		all = append(all, stepOf(parts))
	}
	return all
}

func stepOf(parts []part) Step {
	parts = Text{parts}.merged()
	at := slices.IndexFunc(parts, func(p part) bool { return p.IsMachine })
	if at >= 0 && at+1 < len(parts) {
		parts[at+1].Prose = strings.TrimPrefix(parts[at+1].Prose, ": ")
		condition := strings.TrimSuffix(Text{parts[:at]}.String(), ", ")
		return Step{Condition: condition, Machine: parts[at].Prose, Do: Text{parts[at+1:]}}
	}
	if len(parts) > 1 && parts[1].isCommand() {
		condition, isLead := strings.CutSuffix(parts[0].Prose, ": ")
		if isLead {
			return Step{Condition: condition, Do: Text{parts[1:]}}
		}
	}
	return Step{Do: Text{parts}}
}

// merged returns the parts that are not empty, with neighbouring prose as one.
func (t Text) merged() (all []part) {
	for _, p := range t.parts {
		switch last := len(all) - 1; {
		case !p.isCommand() && p.Prose == "":
		case last >= 0 && p.isProse() && all[last].isProse():
			all[last].Prose += p.Prose
		default:
			all = append(all, p)
		}
	}
	return all
}

func (p part) isCommand() bool { return len(p.Command.Words) > 0 }

func (p part) isProse() bool { return !p.isCommand() && !p.IsMachine }

// shellSyntax matches what continues a command outside of its braces: operators, redirections, patterns and
// further flags.
var shellSyntax = regexp.MustCompile(`^(?: $|(?: [|&<>/-]| 2>|[-/*])[^,;:]*)`)

// Lines returns what a person types, line by line. Commands that a pipe or && joins are one line.
func (t Text) Lines() (all []string) {
	continues := false
	for _, p := range t.merged() {
		switch last := len(all) - 1; {
		case p.isCommand() && continues:
			all[last] += p.Command.String()
		case p.isCommand():
			all = append(all, p.Command.String())
			continues = true
		case continues:
			more := shellSyntax.FindString(p.Prose)
			all[last] += more
			continues = more == p.Prose
		}
	}
	return all
}

// untold matches what seems to be a command in a plain string, up to the end of its clause. It only keeps
// stored text from being wrapped there. Other advice has its commands in braces.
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
		for _, at := range untold.FindAllStringSubmatchIndex(p.Prose, -1) {
			all = append(all, p.Prose[max(at[2], at[4]):at[1]])
		}
		all = append(all, flagsToAdd.FindAllString(p.Prose, -1)...)
	}
	return all
}
