package shell

import (
	"errors"
	"io"
	"io/fs"
	"path"
	"slices"
	"strconv"
	"strings"

	"mvdan.cc/sh/v3/expand"
	"mvdan.cc/sh/v3/syntax"

	"etcd-steward/internal/host/conf"
)

// A scope is a runner with one state: it expands words, tests conditions and runs builtins.
type scope struct {
	*runner
	*state
}

// environ lets an expansion read and set a state's variables, and records whether it used an unclear value.
type environ struct {
	x       scope
	unclear string
	// glob reports that the expansion uses the directory only to find files, as each one does.
	glob bool
}

var _ expand.WriteEnviron = (*environ)(nil)

func (x scope) environ() *environ { return &environ{x: x} }

func (e *environ) suspect(why string) {
	if e.unclear == "" {
		e.unclear = why
	}
}

// atRunTime are variables that a shell sets by itself.
var atRunTime = strings.Fields(`? $ ! - _ PPID RANDOM SECONDS HOSTNAME UID EUID HOME USER LOGNAME HOSTTYPE MACHTYPE
	OSTYPE EPOCHSECONDS LINENO BASHPID FUNCNAME`)

// Get implements expand.Environ.
func (e *environ) Get(name string) expand.Variable {
	text := func(s string) expand.Variable { return expand.Variable{Set: true, Kind: expand.String, Str: s} }
	args := e.x.args
	switch name {
	case "@", "*":
		var list []string
		for _, w := range e.x.parameters() {
			e.suspect(w.Unclear)
			list = append(list, w.Text)
		}
		return expand.Variable{Set: true, Kind: expand.Indexed, List: list}
	case "#":
		for _, w := range args {
			if w.Many {
				e.suspect(w.Unclear)
			}
		}
		return text(strconv.Itoa(max(0, len(args)-1)))
	case "PWD":
		if !e.glob {
			e.suspect(e.x.noDir)
		}
		return text(e.x.dir)
	case "OPTIND":
		if _, ok := e.x.vars[name]; !ok {
			return text("1")
		}
	case "IFS":
		if v, ok := e.x.vars[name]; ok {
			return text(v.Value)
		}
		return expand.Variable{}
	case "BASH_SOURCE":
		return expand.Variable{Set: true, Kind: expand.Indexed, List: []string{e.x.file}}
	}
	if n, err := strconv.Atoi(name); err == nil {
		return e.argument(n)
	}
	v, ok := e.x.vars[name]
	switch {
	case !ok && e.x.doubt != "":
		e.suspect(e.x.doubt)
		return text("")
	case !ok && (slices.Contains(atRunTime, name) || strings.Contains(name, " ")):
		e.suspect("$" + name + ", which only the running shell knows")
		return text("")
	case !ok || v.unset && v.Unclear == "":
		return expand.Variable{}
	}
	if e.x.read += 1 + len(v.Value) + len(v.list); e.x.read > maxRead {
		e.suspect("too many variables")
		return text("")
	}
	e.suspect(v.Unclear)
	if v.list != nil {
		return expand.Variable{Set: true, Kind: expand.Indexed, List: v.list}
	}
	return text(v.Value)
}

// argument returns $1 and so on.
func (e *environ) argument(n int) expand.Variable {
	args := e.x.args
	for _, w := range args[:min(n+1, len(args))] {
		if w.Many || w.Unclear != "" && w.Text == args[min(n, len(args)-1)].Text {
			e.suspect(w.Unclear)
		}
	}
	if n < 0 || n >= len(args) {
		return expand.Variable{}
	}
	return expand.Variable{Set: true, Kind: expand.String, Str: args[n].Text}
}

// Each implements expand.Environ for ${!PREFIX*}, which is unclear: the shell has variables of its own.
func (e *environ) Each(func(string, expand.Variable) bool) {
	e.suspect("the names of the shell's variables")
}

// Set implements expand.WriteEnviron for ${A:=b} and arithmetic.
func (e *environ) Set(name string, v expand.Variable) error {
	e.x.set(name, variable{Setting: conf.Setting{Value: v.Str, Unclear: e.unclear}, list: v.List})
	return nil
}

// config returns how words are expanded.
func (x scope) config(e *environ) *expand.Config {
	return &expand.Config{
		Env: e, NullGlob: x.nullGlob,
		CmdSubst: func(w io.Writer, c *syntax.CmdSubst) error {
			sub := x.clone()
			sub.out = &output{}
			x.inside = x.runAll(sub, c.Stmts)
			e.suspect(sub.out.unclear)
			_, err := io.WriteString(w, sub.out.text.String())
			return err
		},
		ProcSubst: func(p *syntax.ProcSubst) (string, error) {
			if printsEnvironment(p.Stmts) {
				return OwnEnvironment, nil
			}
			e.suspect(x.at(p, "the output of commands"))
			return "", nil
		},
		ReadDir2: func(dir string) ([]fs.DirEntry, error) {
			var all []fs.DirEntry
			for _, name := range x.List(dir) {
				if x.steps++; x.steps > maxSteps {
					return nil, ErrEndless
				}
				if st, err := x.Stat(path.Join(dir, name)); err == nil {
					all = append(all, entry{fs.FileInfoToDirEntry(st), name})
				}
			}
			return all, nil
		},
	}
}

type entry struct {
	fs.DirEntry
	name string
}

func (e entry) Name() string { return e.name }

// OwnEnvironment stands for <(env): a file with the variables that the command itself is given.
const OwnEnvironment = "/proc/self/environ"

func printsEnvironment(stmts []*syntax.Stmt) bool {
	if len(stmts) == 0 {
		return false
	}
	c, ok := stmts[0].Cmd.(*syntax.CallExpr)
	return ok && len(c.Args) == 1 && slices.Contains([]string{"env", "printenv"}, path.Base(c.Args[0].Lit()))
}

// expandWords expands a command's words.
func (x scope) expandWords(from []*syntax.Word) []conf.Argument {
	var all []conf.Argument
	for _, w := range from {
		name, flag := wholeVariable(w)
		if name == "@" && !flag {
			all = append(all, x.parameters()...)
			continue
		}
		e := x.environ()
		e.glob = !usesVariable(w, "PWD")
		fields, err := expandFields(x.config(e), w)
		if err != nil {
			e.suspect(x.at(w, describeError(err)))
		}
		quoted := len(w.Parts) == 1
		if quoted {
			_, quoted = w.Parts[0].(*syntax.DblQuoted)
		}
		if e.unclear != "" && len(fields) == 0 {
			fields = []string{""}
		}
		for _, text := range fields {
			word := conf.Argument{
				Text: text, Source: x.file, Origin: conf.Origin{Kind: conf.InScript},
				Unclear: e.unclear, Many: e.unclear != "" && !quoted && !strings.Contains(text, "="),
			}
			if v := x.vars[name]; v.Source != "" && len(fields) == 1 {
				word.Source, word.Origin = v.Source, v.Origin
			}
			all = append(all, word)
		}
	}
	return all
}

// expandFields expands a word, which may be as short as {1..1000000}, to at most maxFields texts.
func expandFields(c *expand.Config, w *syntax.Word) (all []string, err error) {
	for text, err := range expand.FieldsSeq(c, w) {
		if err != nil {
			return nil, err
		}
		if all = append(all, text); len(all) > maxFields {
			return nil, ErrEndless
		}
	}
	return all, nil
}

// usesVariable reports whether a word contains a variable.
func usesVariable(w *syntax.Word, variable string) (found bool) {
	syntax.Walk(w, func(n syntax.Node) bool {
		p, ok := n.(*syntax.ParamExp)
		found = found || ok && p.Param != nil && p.Param.Value == variable
		return true
	})
	return found
}

func describeError(err error) string {
	if _, ok := errors.AsType[expand.UnsetParameterError](err); ok {
		return "a variable that must be set"
	}
	return "an expansion"
}

// wholeVariable returns the variable that a word consists of; flag reports that it follows a "=".
func wholeVariable(w *syntax.Word) (name string, flag bool) {
	parts := w.Parts
	if len(parts) == 1 {
		if q, ok := parts[0].(*syntax.DblQuoted); ok {
			parts = q.Parts
		}
	}
	if len(parts) == 2 {
		if lit, ok := parts[0].(*syntax.Lit); ok && strings.HasSuffix(lit.Value, "=") &&
			strings.Count(lit.Value, "=") == 1 {
			flag, parts = true, parts[1:]
			if q, ok := parts[0].(*syntax.DblQuoted); ok {
				parts = q.Parts
			}
		}
	}
	if len(parts) != 1 {
		return "", flag
	}
	p, ok := parts[0].(*syntax.ParamExp)
	if !ok || p.Param == nil || p.Excl || p.Length || p.Width || p.Index != nil || p.Slice != nil ||
		p.Repl != nil || p.Names != 0 || p.Exp != nil {
		return "", flag
	}
	return p.Param.Value, flag
}

// output collects what the commands of a command substitution write; nil if nothing reads it.
type output struct {
	text    strings.Builder
	unclear string
	silent  bool
}

func (o *output) length() int {
	if o == nil {
		return 0
	}
	return o.text.Len()
}

func (o *output) suspect(why string) {
	if o != nil && !o.silent && o.unclear == "" {
		o.unclear = why
	}
}

func (o *output) write(text string) {
	if o != nil && !o.silent && o.text.Len()+len(text) < maxValue {
		o.text.WriteString(text)
	}
}

// redirected returns the output of a command with a redirection.
func (o *output) redirected(r *syntax.Redirect) *output {
	if o == nil || r.N != nil && r.N.Value != "1" {
		return o
	}
	switch r.Op {
	case syntax.RdrOut, syntax.AppOut, syntax.RdrClob, syntax.RdrAll, syntax.AppAll, syntax.DplOut:
		return &output{silent: true}
	}
	return o
}
