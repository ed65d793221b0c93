package shell

import (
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
