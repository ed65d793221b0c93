package shell

import (
	"cmp"
	"errors"
	"io/fs"
	"path"
	"slices"
	"strconv"
	"strings"

	"mvdan.cc/sh/v3/expand"
	"mvdan.cc/sh/v3/syntax"

	"etcd-steward/internal/host/conf"
)

// builtin runs the builtin of that name; ok is false if there is none.
func (x scope) builtin(n syntax.Node, name string, words []conf.Argument) (t truth, ok bool) {
	switch name {
	case ":", "true":
		return yes, true
	case "false":
		return no, true
	case "trap", "umask", "ulimit", "hash", "alias", "unalias", "type", "times", "jobs", "bg", "fg",
		"enable", "history", "caller", "complete", "wait":
		return unknown, true
	case "echo", "printf", "pwd":
		return x.print(name, words), true
	case ".", "source":
		return x.sourceFile(x.state, n, words), true
	case "cd", "pushd", "chdir":
		return x.changeDir(words), true
	case "popd":
		x.noDir = x.at(n, "popd")
	case "set":
		x.setOptions(words)
	case "export":
		for _, w := range words {
			x.exportWord(w.Text, true)
		}
	case "shift":
		x.shiftParameters(words)
	case "unset":
		x.unsetVariables(n, words)
	case "eval":
		return x.evalWords(n, words), true
	case "shopt":
		for _, w := range words {
			x.nullGlob = w.Text == "nullglob" && words[0].Text == "-s" || x.nullGlob && w.Text != "nullglob"
		}
		return unknown, true
	case "getopts":
		return x.getopts(x.at(n, name), words), true
	case "read", "mapfile", "readarray", "let":
		x.obscureVariables(x.at(n, name), words)
		return unknown, true
	case "exit":
		x.end = exited
	case "return":
		x.end = returned
		if len(words) == 0 || words[0].Unclear != "" {
			return unknown, true
		}
		return truthOf(words[0].Text == "0"), true
	case "break", "continue":
		x.end, x.again = skipping, name == "continue"
	case "exec":
		return yes, len(words) == 0 // redirections alone
	case "test":
		return x.testWords(words), true
	case "[":
		return x.testWords(words[:max(0, len(words)-1)]), true
	default:
		return unknown, false
	}
	return yes, true
}

// changeDir changes to a directory, if it is one.
func (x scope) changeDir(words []conf.Argument) truth {
	for len(words) > 0 && slices.Contains([]string{"--", "-P", "-L"}, words[0].Text) {
		words = words[1:]
	}
	switch {
	case len(words) == 0:
		x.noDir = "cd to the user's home in " + x.file
		return unknown
	case words[0].Unclear != "" || words[0].Text == "-":
		x.noDir = "cd in " + x.file
		return unknown
	case path.IsAbs(words[0].Text):
		x.noDir = ""
	}
	x.dir = x.absolute(words[0].Text)
	if _, err := x.Stat(x.dir); errors.Is(err, fs.ErrNotExist) {
		return unknown
	}
	return yes
}

func (x scope) unsetVariables(n syntax.Node, words []conf.Argument) {
	for _, w := range words {
		name, _, element := strings.Cut(w.Text, "[")
		switch {
		case w.Unclear != "":
			x.suspect(w.Unclear)
		case element:
			x.setText(name, "", x.at(n, "an array"))
		case x.doubt != "":
			x.vars[name] = variable{}
		default:
			delete(x.vars, name)
		}
	}
}

// setOptions evaluates set: -a, -o allexport, and new positional parameters.
func (x scope) setOptions(words []conf.Argument) {
	for i := 0; i < len(words); i++ {
		text := words[i].Text
		option := strings.HasPrefix(text, "-") || strings.HasPrefix(text, "+")
		switch {
		case words[i].Unclear != "" || text == "--" || !option:
			if text == "--" {
				i++
			}
			x.setParameters(words[i:])
			return
		case strings.HasSuffix(text, "o"):
			if i++; i < len(words) && words[i].Text == "allexport" {
				x.auto = text[0] == '-'
			}
		case strings.Contains(text, "a"):
			x.auto = text[0] == '-'
		}
	}
}

func (x scope) shiftParameters(words []conf.Argument) {
	n := 1
	if len(words) > 0 {
		n, _ = strconv.Atoi(words[0].Text)
	}
	if rest := x.parameters(); len(rest) == 0 || !rest[0].Many {
		x.setParameters(rest[min(max(n, 0), len(rest)):])
	}
}

func (x scope) evalWords(n syntax.Node, words []conf.Argument) truth {
	text := make([]string, 0, len(words))
	clear := true
	for _, w := range words {
		clear = clear && w.Unclear == ""
		text = append(text, w.Text)
	}
	f, err := parse(strings.Join(text, " "), x.file)
	if err != nil || !clear {
		x.suspect(x.at(n, "eval"))
		return unknown
	}
	return x.runAll(x.state, f.Stmts)
}

// obscureVariables marks the variables that a command reads into.
func (x scope) obscureVariables(why string, words []conf.Argument) {
	names := []string{"REPLY", "MAPFILE"}
	for _, w := range words {
		if w.Unclear != "" {
			x.suspect(why)
			return
		}
		if w.Text != "" && !strings.HasPrefix(w.Text, "-") {
			names = append(names, w.Text)
		}
	}
	for _, name := range names {
		x.setText(name, "", why)
	}
}

// print evaluates echo, printf and pwd.
func (x scope) print(name string, words []conf.Argument) truth {
	text := make([]string, 0, len(words))
	for _, w := range words {
		x.out.suspect(w.Unclear)
		text = append(text, w.Text)
	}
	switch {
	case name == "pwd":
		x.out.suspect(x.noDir)
		x.out.write(x.dir + "\n")
	case name == "echo":
		end := "\n"
		for ; len(text) > 0 && (text[0] == "-n" || text[0] == "-e"); text = text[1:] {
			if text[0] == "-n" {
				end = ""
			}
		}
		x.out.write(strings.Join(text, " ") + end)
	case len(text) > 2 && text[0] == "-v":
		x.setText(text[1], "", "printf in "+x.file)
	case len(text) > 0:
		for format, rest := text[0], text[1:]; ; { // again for the words that are left
			out, used, err := expand.Format(&expand.Config{}, format, rest)
			if err != nil {
				x.out.suspect("printf in " + x.file)
			}
			x.out.write(out)
			if rest = rest[min(used, len(rest)):]; err != nil || used == 0 || len(rest) == 0 {
				break
			}
		}
	}
	return yes
}

// set sets a variable, which stays exported.
func (x scope) set(name string, v variable) {
	if len(v.Value) > maxValue {
		v.Value, v.Unclear = "", "a very long value in "+x.file
	}
	v.Source, v.Origin.Name = x.file, name
	if v.Origin.Kind == conf.InNoFile {
		v.Origin.Kind = conf.InScript
	}
	v.exported = v.exported || x.auto || x.vars[name].exported
	x.vars[name] = v
}

// setText sets a variable to a text, or to one that is unclear.
func (x scope) setText(name, value, unclear string) {
	x.set(name, variable{Setting: conf.Setting{Value: value, Unclear: unclear}})
}

// assigned returns the value of an assignment.
func (x scope) assigned(a *syntax.Assign) (v variable) {
	switch {
	case a.Index != nil:
		v.Unclear = x.at(a, "an array")
		return v
	case a.Array != nil:
		v.list = []string{}
		for _, elem := range a.Array.Elems {
			if elem.Index != nil || elem.Value == nil {
				v.Unclear = x.at(a, "an array")
				continue
			}
			for _, w := range x.expandWords([]*syntax.Word{elem.Value}) {
				v.list = append(v.list, w.Text)
				v.Unclear = cmp.Or(v.Unclear, w.Unclear)
			}
		}
	case a.Value != nil:
		e := x.environ()
		text, err := expand.Literal(x.config(e), a.Value)
		if err != nil {
			e.suspect(x.at(a, describeError(err)))
		}
		v.Value, v.Unclear = text, e.unclear
		if x.sourced > 0 && !a.Append && isLiteral(a.Value) {
			v.Origin.Kind = conf.InEnvFile
		}
	}
	if !a.Append {
		return v
	}
	old, known := x.vars[a.Name.Value]
	if !known {
		old.Unclear = x.doubt
	}
	v.Unclear = cmp.Or(old.Unclear, v.Unclear)
	if v.list == nil {
		v.Value = old.Value + v.Value
		return v
	}
	if old.list == nil && old.Value != "" {
		old.list = []string{old.Value}
	}
	v.list = slices.Concat(old.list, v.list)
	return v
}

// isLiteral reports whether a word is only text.
func isLiteral(w *syntax.Word) bool {
	for _, p := range w.Parts {
		switch p := p.(type) {
		case *syntax.Lit:
		case *syntax.SglQuoted:
			if p.Dollar {
				return false
			}
		case *syntax.DblQuoted:
			if p.Dollar || !isLiteral(&syntax.Word{Parts: p.Parts}) {
				return false
			}
		default:
			return false
		}
	}
	return true
}

// declare evaluates export, local, readonly and similar.
func (x scope) declare(c *syntax.DeclClause) truth {
	export, options, integer := c.Variant.Value == "export", true, false
	for _, a := range c.Args {
		if a.Naked && a.Name == nil {
			for _, w := range x.expandWords([]*syntax.Word{a.Value}) {
				switch {
				case w.Unclear != "":
					x.suspect(x.at(c, "exported output of a program"))
				case options && strings.HasPrefix(w.Text, "-"):
					export = export && !strings.Contains(w.Text, "n") || strings.Contains(w.Text, "x")
					integer = integer || strings.Contains(w.Text, "i")
				default:
					x.exportWord(w.Text, export)
				}
			}
			continue
		}
		options = false
		name := a.Name.Value
		var v variable
		if !a.Naked {
			v = x.assigned(a) // before makeLocal: it can use a variable of the same name
			if integer {
				v.Unclear = x.at(c, "an integer variable")
			}
		}
		if c.Variant.Value != "export" && c.Variant.Value != "readonly" {
			x.makeLocal(name)
		}
		if a.Naked {
			x.exportWord(name, export)
			continue
		}
		v.exported = export
		x.set(name, v)
	}
	return yes
}

// makeLocal makes a variable local to the current function, if there is one.
func (s *state) makeLocal(name string) {
	if _, noted := s.locals[name]; s.locals == nil || noted {
		return
	}
	s.locals[name] = nil
	if before, ok := s.vars[name]; ok {
		s.locals[name] = &before
	}
	delete(s.vars, name)
}

// exportWord evaluates NAME or NAME=VALUE after export.
func (x scope) exportWord(word string, export bool) {
	name, value, found := strings.Cut(word, "=")
	v, ok := x.vars[name]
	switch {
	case found:
		x.set(name, variable{Setting: conf.Setting{Value: value}, exported: export})
	case !export:
	case ok:
		v.exported = true
		x.vars[name] = v
	default:
		x.set(name, variable{Setting: conf.Setting{Unclear: x.doubt}, exported: true, unset: true})
	}
}

// getopts reads the next option from the positional parameters, or from words of its own.
func (x scope) getopts(why string, words []conf.Argument) truth {
	if len(words) < 2 {
		return unknown
	}
	spec, name, args := words[0].Text, words[1].Text, words[2:]
	if len(args) == 0 {
		args = x.parameters()
	}
	index, clear := 1, words[0].Unclear == "" && words[1].Unclear == ""
	if v, ok := x.vars["OPTIND"]; ok {
		index, _ = strconv.Atoi(v.Value)
		clear = clear && v.Unclear == "" && index > 0 && index <= len(args)+1
	}
	for i := range min(index+1, len(args)) {
		clear = clear && args[i].Unclear == ""
	}
	if !clear {
		for _, name := range []string{"OPTARG", "OPTIND", name} {
			x.setText(name, "", why)
		}
		return unknown
	}
	option, index, ok := x.nextOption(spec, args, index)
	x.setText(name, option, "")
	x.setText("OPTIND", strconv.Itoa(index), "")
	return truthOf(ok)
}

// nextOption returns the option at an argument, and the number of the next argument. OPTARG gets its value.
func (x scope) nextOption(spec string, args []conf.Argument, index int) (option string, next int,
	ok bool,
) {
	if index > len(args) {
		return "?", index, false
	}
	arg := args[index-1].Text
	switch {
	case x.option > 0 && x.option < len(arg): // in the middle of -abc
	case arg == "--":
		return "?", index + 1, false
	case len(arg) < 2 || arg[0] != '-':
		return "?", index, false
	default:
		x.option = 1
	}
	option, rest := arg[x.option:x.option+1], arg[x.option+1:]
	x.option++
	spec, silent := strings.CutPrefix(spec, ":")
	at := strings.Index(spec, option)
	takes := at >= 0 && strings.HasPrefix(spec[at+1:], ":")
	delete(x.vars, "OPTARG")
	value := ""
	switch {
	case at < 0 || option == ":":
		value, option = option, "?"
	case takes && rest != "":
		value, rest, silent = rest, "", true
	case takes && index < len(args):
		index++
		value, silent = args[index-1].Text, true
	case takes && silent:
		value, option = option, ":"
	case takes:
		option = "?"
	}
	if silent && value != "" {
		x.setText("OPTARG", value, "")
	}
	if rest == "" {
		x.option = 0
		index++
	}
	return option, index, true
}
