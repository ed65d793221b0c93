// Package shell determines which commands a shell script would run, with which words and variables, from its
// text and the files that it reads. It runs nothing. What depends on more than files (the output of a
// program, a condition that only the running machine knows) is marked as unclear, with the reason, and never
// guessed. Its work is bounded for every script.
package shell

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/expand"
	"mvdan.cc/sh/v3/syntax"

	"etcd-steward/internal/host/conf"
)

// Evaluation limits.
const (
	maxSteps    = 20_000
	maxCommands = 512
	maxDepth    = 24
	maxValue    = 1 << 18 // bytes of a variable
	maxRounds   = 128     // of a loop
	maxRead     = 1 << 24 // bytes of variables, by all expansions
	maxFields   = 4096    // of an expanded word
)

// ErrEndless is returned for a script that takes too many steps.
var ErrEndless = errors.New("the script is too long to be evaluated")

// Files are the files that a script can read. An error other than fs.ErrNotExist makes the content unclear.
type Files interface {
	Read(name string) ([]byte, error)
	Stat(name string) (fs.FileInfo, error)
	List(dir string) []string
}

// Script is a shell script with its arguments ($0, $1 ...), environment and working directory.
type Script struct {
	conf.Given
	Text, File string
	Files      Files
}

// Result describes the effects of a script.
type Result struct {
	// Commands are the programs that it runs, in order.
	Commands []conf.Given
	// Sources are the files that it sources, and Written those that it writes under known names: by
	// redirections, and by programs such as tee and cp.
	Sources, Written []string
}

// Run evaluates a script.
func Run(s Script) (Result, error) {
	f, err := parse(s.Text, s.File)
	if err != nil {
		return Result{}, err
	}
	r := &runner{Files: s.Files, file: s.File, funcs: map[string]*syntax.Stmt{}}
	r.runAll(&state{
		vars: variables(s.Env), args: s.Args, dir: s.Dir, noDir: s.DirUnclear, doubt: s.Doubt,
	}, f.Stmts)
	return r.Result, r.err
}

// variable is a shell's variable. Its Source is the file that set it last.
type variable struct {
	conf.Setting
	list     []string // of an array
	exported bool
	unset    bool // it is exported, but has no value yet
}

func variables(env conf.Settings) map[string]variable {
	all := map[string]variable{}
	for name, s := range env {
		all[name] = variable{Setting: s, exported: true}
	}
	return all
}

// Environment has variables for texts that are not scripts. What all its texts read of them is bounded.
type Environment struct{ x scope }

// NewEnvironment returns the variables in env.
func NewEnvironment(env conf.Settings) Environment {
	return Environment{(&runner{}).with(&state{vars: variables(env)})}
}

// Set sets a variable.
func (e Environment) Set(name string, s conf.Setting) {
	e.x.vars[name] = variable{Setting: s, exported: true}
}

// Interpolate expands variables in a text as a here-document does. unclear is why the result is unknown.
func (e Environment) Interpolate(text string) (result, unclear string) {
	if !strings.Contains(text, "$") {
		return text, ""
	}
	word, err := syntax.NewParser().Document(strings.NewReader(text))
	if err != nil {
		return "", "a variable in " + text
	}
	vars := e.x.environ()
	out, err := expand.Document(&expand.Config{Env: vars}, word)
	if err != nil {
		vars.suspect("a variable in " + text)
	}
	return out, vars.unclear
}

func parse(text, name string) (*syntax.File, error) {
	f, err := syntax.NewParser(syntax.Variant(syntax.LangBash)).Parse(strings.NewReader(text), name)
	if err != nil {
		posix, perr := syntax.NewParser(syntax.Variant(syntax.LangPOSIX)).Parse(strings.NewReader(text), name)
		if perr != nil {
			return nil, fmt.Errorf("parse the shell script: %w", err)
		}
		prepare(posix)
		return posix, nil
	}
	prepare(f)
	return f, nil
}

// ending is why a state does not continue.
type ending int

const (
	running  ending = iota
	skipping        // break or continue
	returned        // from a function or a sourced file
	exited
)

// state is the state of a shell.
type state struct {
	vars  map[string]variable
	args  []conf.Argument // $0, $1 ...
	dir   string
	noDir string // why the directory is unknown
	doubt string // why any variable may be set
	auto  bool   // set -a
	end   ending
	again bool    // continue, and not break
	out   *output // of a command substitution
	in    *output // what the left side of a pipe wrote, if that matters
	// locals are the previous values of a function's local variables; nil outside of functions.
	locals map[string]*variable
	option int // where in an argument getopts is
	// nullGlob reports that a pattern that matches no file is no word.
	nullGlob bool
}

// parameters returns $1 and so on.
func (s *state) parameters() []conf.Argument { return s.args[min(1, len(s.args)):] }

// setParameters replaces $1 and so on.
func (s *state) setParameters(words []conf.Argument) {
	s.args = append(slices.Clone(s.args[:min(1, len(s.args))]), words...)
}

func (s *state) absolute(name string) string {
	if path.IsAbs(name) {
		return path.Clean(name)
	}
	return path.Join(s.dir, name)
}

// locates reports whether it is known which file a name means.
func (s *state) locates(name string) bool { return s.noDir == "" || path.IsAbs(name) }

func (s *state) clone() *state {
	c := *s
	c.vars = maps.Clone(s.vars)
	return &c
}

// suspect makes every variable unclear.
func (s *state) suspect(why string) {
	for name, v := range s.vars {
		v.Unclear = why
		s.vars[name] = v
	}
	s.doubt = why
}

// join merges two possible states. Where they differ, the result is unclear.
func (s *state) join(other *state, why string) {
	if other.end != running {
		return
	}
	if s.end != running {
		*s = *other
		return
	}
	for name, v := range other.vars {
		s.vars[name] = joined(s.vars[name], v, why)
	}
	for name, v := range s.vars {
		if _, ok := other.vars[name]; !ok {
			s.vars[name] = joined(v, variable{}, why)
		}
	}
	if s.dir != other.dir || s.noDir != other.noDir {
		s.noDir = why
	}
	s.doubt = cmp.Or(s.doubt, other.doubt)
	if !slices.EqualFunc(s.args, other.args, func(a, b conf.Argument) bool { return a.Text == b.Text }) {
		s.setParameters([]conf.Argument{{Unclear: why, Many: true}})
	}
	s.auto = s.auto || other.auto
}

func joined(a, b variable, why string) variable {
	if a.Value == b.Value && a.Unclear == b.Unclear && a.exported == b.exported && a.unset == b.unset &&
		slices.Equal(a.list, b.list) {
		return a
	}
	return variable{
		Setting: conf.Setting{
			Unclear: why, Source: cmp.Or(a.Source, b.Source),
			Origin: conf.Origin{Kind: conf.InScript},
		},
		exported: a.exported || b.exported,
	}
}

// prepare rewrites expressions that the expansion reads differently from a shell: ${A/b/c} with a backslash
// in c, or with a b that matches only at the beginning (#) or the end (%).
func prepare(f *syntax.File) {
	syntax.Walk(f, func(n syntax.Node) bool {
		if q, ok := n.(*syntax.DblQuoted); ok {
			keepQuotes(q)
		}
		p, ok := n.(*syntax.ParamExp)
		if !ok || p.Repl == nil || p.Param == nil {
			return true
		}
		if first := p.Repl.Orig; !p.Repl.All && first != nil && len(first.Parts) > 0 {
			if lit, ok := first.Parts[0].(*syntax.Lit); ok && strings.IndexAny(lit.Value, "#%") == 0 {
				// unclear, since no variable has that name
				name := p.Param.Value + " with a replacement at one end"
				p.Param, p.Repl = &syntax.Lit{ValuePos: p.Param.ValuePos, Value: name}, nil
				return true
			}
		}
		if p.Repl.With == nil {
			return true
		}
		for i, part := range p.Repl.With.Parts {
			if lit, ok := part.(*syntax.Lit); ok && strings.Contains(lit.Value, `\`) {
				p.Repl.With.Parts[i] = &syntax.SglQuoted{Left: lit.ValuePos, Value: unescaped(lit.Value)}
			}
		}
		return true
	})
}

// keepQuotes makes the single quotes in "${A:-'b'}" text, as a shell does.
func keepQuotes(q *syntax.DblQuoted) {
	for _, part := range q.Parts {
		p, ok := part.(*syntax.ParamExp)
		if !ok || p.Exp == nil || p.Exp.Word == nil || p.Exp.Op > syntax.AssignUnsetOrNull {
			continue
		}
		for i, inner := range p.Exp.Word.Parts {
			if s, ok := inner.(*syntax.SglQuoted); ok && !s.Dollar {
				p.Exp.Word.Parts[i] = &syntax.SglQuoted{Left: s.Left, Value: "'" + s.Value + "'"}
			}
		}
	}
}

// unescaped removes the backslashes of a text without quotes.
func unescaped(text string) string {
	var out strings.Builder
	for i := 0; i < len(text); i++ {
		if text[i] == '\\' && i+1 < len(text) {
			i++
		}
		out.WriteByte(text[i])
	}
	return out.String()
}
