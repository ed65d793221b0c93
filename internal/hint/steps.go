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
	machine := Text{[]part{{prose: s.Machine, isMachine: true}}}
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
		prose, from := p.prose, 0
		for _, at := range stepEnd.FindAllStringIndex(prose, -1) {
			if prose[at[0]] == ';' {
				all = append(all, stepOf(append(parts, part{prose: prose[from:at[0]]})))
				parts = nil
				from = at[1]
			}
		}
		p.prose = prose[from:]
		parts = append(parts, p)
	}
	if len(parts) > 0 {
		all = append(all, stepOf(parts))
	}
	return all
}

func stepOf(parts []part) Step {
	parts = Text{parts}.merged()
	at := slices.IndexFunc(parts, func(p part) bool { return p.isMachine })
	if at >= 0 && at+1 < len(parts) {
		parts[at+1].prose = strings.TrimPrefix(parts[at+1].prose, ": ")
		condition := strings.TrimSuffix(Text{parts[:at]}.String(), ", ")
		return Step{Condition: condition, Machine: parts[at].prose, Do: Text{parts[at+1:]}}
	}
	if len(parts) > 1 && parts[1].isCommand() {
		condition, isLead := strings.CutSuffix(parts[0].prose, ": ")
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
		case !p.isCommand() && p.prose == "":
		case last >= 0 && p.isProse() && all[last].isProse():
			all[last].prose += p.prose
		default:
			all = append(all, p)
		}
	}
	return all
}

func (p part) isCommand() bool { return len(p.command.Words) > 0 }

func (p part) isProse() bool { return !p.isCommand() && !p.isMachine }

// shellSyntax matches what continues a command outside of its braces: operators, redirections, patterns and
// further flags.
var shellSyntax = regexp.MustCompile(`^(?: $|(?: [|&<>/-]| 2>|[-/*])[^,;:]*)`)

// Lines returns what a person types, line by line. Commands that a pipe or && joins are one line.
func (t Text) Lines() (all []string) {
	continues := false
	for _, p := range t.merged() {
		switch last := len(all) - 1; {
		case p.isCommand() && continues:
			all[last] += p.command.String()
		case p.isCommand():
			all = append(all, p.command.String())
			continues = true
		case continues:
			more := shellSyntax.FindString(p.prose)
			all[last] += more
			continues = more == p.prose
		}
	}
	return all
}
