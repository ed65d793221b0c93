package shell

import (
	"fmt"
	"path"
	"slices"

	"mvdan.cc/sh/v3/syntax"

	"etcd-steward/internal/host/conf"
)

// truth is the exit status of a command.
type truth int

const (
	unknown truth = iota
	yes
	no
)

func truthOf(b bool) truth {
	if b {
		return yes
	}
	return no
}

func (t truth) not() truth {
	switch t {
	case yes:
		return no
	case no:
		return yes
	}
	return unknown
}

// A runner evaluates statements, and collects the programs that they run.
type runner struct {
	Files
	Result
	file    string // that is being evaluated
	sourced int
	funcs   map[string]*syntax.Stmt
	steps   int
	read    int // bytes of variables
	depth   int
	left    []*state // that left a function or a loop under an unknown condition
	inside  truth    // exit status of the last command substitution
	err     error
}

// at names the line that makes something unclear.
func (r *runner) at(n syntax.Node, what string) string {
	return fmt.Sprintf("%s in %s, line %d", what, r.file, n.Pos().Line())
}

func (r *runner) with(s *state) scope { return scope{r, s} }

func (r *runner) runAll(s *state, stmts []*syntax.Stmt) truth {
	t := yes
	for _, st := range stmts {
		if s.end != running {
			return unknown
		}
		t = r.runStmt(s, st)
	}
	return t
}

func (r *runner) runStmt(s *state, st *syntax.Stmt) truth {
	if r.steps++; r.steps > maxSteps || r.depth > maxDepth || len(r.Commands) > maxCommands {
		r.err = ErrEndless
		s.end = exited
		return unknown
	}
	r.depth++
	defer func() { r.depth-- }()
	r.with(s).noteRedirects(st)
	out := s.out
	for _, redir := range st.Redirs {
		s.out = s.out.redirected(redir)
	}
	defer func() { s.out = out }()
	switch {
	case st.Cmd == nil:
		r.readRedirects(s, st)
		return yes
	case st.Background || st.Coprocess:
		r.runCommand(s.clone(), st.Cmd)
		return yes
	case st.Negated:
		return r.runCommand(s, st.Cmd).not()
	}
	return r.runCommand(s, st.Cmd)
}

// readRedirects evaluates redirections without a command: $(<FILE) is the content of a file.
func (r *runner) readRedirects(s *state, st *syntax.Stmt) {
	for _, redir := range st.Redirs {
		if s.out == nil || redir.Op != syntax.RdrIn {
			continue
		}
		words := r.with(s).expandWords([]*syntax.Word{redir.Word})
		if len(words) != 1 || words[0].Unclear != "" {
			s.out.suspect(r.at(st, "a file's content"))
			continue
		}
		text, err := r.Read(s.absolute(words[0].Text))
		if err != nil || !s.locates(words[0].Text) {
			s.out.suspect(r.at(st, "an unreadable file"))
		}
		s.out.write(string(text))
	}
}

func (r *runner) runCommand(s *state, c syntax.Command) truth {
	switch c := c.(type) {
	case *syntax.CallExpr:
		return r.runSimple(s, c)
	case *syntax.DeclClause:
		return r.with(s).declare(c)
	case *syntax.Block:
		return r.runAll(s, c.Stmts)
	case *syntax.Subshell:
		return r.runAll(s.clone(), c.Stmts)
	case *syntax.BinaryCmd:
		return r.runBinary(s, c)
	case *syntax.IfClause:
		return r.runIf(s, c)
	case *syntax.WhileClause:
		return r.runWhile(s, c)
	case *syntax.ForClause:
		return r.runFor(s, c)
	case *syntax.CaseClause:
		return r.runCase(s, c)
	case *syntax.FuncDecl:
		if c.Name == nil { // zsh's, which runs at once
			s.suspect(r.at(c, "a function without a name"))
			return unknown
		}
		r.funcs[c.Name.Value] = c.Body
		return yes
	case *syntax.TestClause:
		return r.with(s).testExpr(c.X)
	case *syntax.TimeClause:
		if c.Stmt != nil {
			return r.runStmt(s, c.Stmt)
		}
		return yes
	case *syntax.CoprocClause:
		r.runStmt(s.clone(), c.Stmt)
		return yes
	case *syntax.ArithmCmd:
		return r.with(s).arithmetic(c, c.X)
	case *syntax.LetClause:
		t := unknown
		for _, x := range c.Exprs {
			t = r.with(s).arithmetic(c, x)
		}
		return t
	}
	s.suspect(r.at(c, "an unsupported command"))
	return unknown
}

// runEither evaluates branches of which the condition is unknown. Afterwards only what they have in common is
// certain.
func (r *runner) runEither(s *state, n syntax.Node, branches ...func(*state) truth) {
	why := r.at(n, "a condition")
	states := make([]*state, 0, len(branches))
	for _, branch := range branches {
		b := s.clone()
		before := s.out.length()
		branch(b)
		if s.out.length() != before {
			s.out.suspect(why)
		}
		if b.end == returned || b.end == skipping {
			left := b.clone()
			left.end = running
			r.left = append(r.left, left)
		}
		states = append(states, b)
	}
	*s = *states[0]
	for _, b := range states[1:] {
		s.join(b, why)
	}
}

// runFrame evaluates a function or a loop, which return or break can leave early.
func (r *runner) runFrame(s *state, n syntax.Node, until ending, f func()) {
	before := r.left
	r.left = nil
	f()
	if s.end == until {
		s.end = running
	}
	for _, left := range r.left {
		s.join(left, r.at(n, "a condition"))
	}
	r.left = before
}

func nothing(*state) truth { return unknown }

func (r *runner) runBinary(s *state, c *syntax.BinaryCmd) truth {
	if c.Op == syntax.AndStmt || c.Op == syntax.OrStmt {
		x := r.runStmt(s, c.X)
		switch {
		case s.end != running:
			return x
		case x == unknown:
			r.runEither(s, c, func(b *state) truth { return r.runStmt(b, c.Y) }, nothing)
			return unknown
		case (c.Op == syntax.AndStmt) == (x == yes):
			return r.runStmt(s, c.Y)
		}
		return x
	}
	left, right := s.clone(), s.clone()
	if s.out != nil {
		left.out = &output{}
		right.in = left.out
	}
	r.runStmt(left, c.X)
	return r.runStmt(right, c.Y)
}

func (r *runner) runIf(s *state, c *syntax.IfClause) truth {
	if len(c.Cond) == 0 { // else
		return r.runAll(s, c.Then)
	}
	other := func(s *state) truth {
		if c.Else == nil {
			return yes
		}
		return r.runIf(s, c.Else)
	}
	switch r.runAll(s, c.Cond) {
	case yes:
		return r.runAll(s, c.Then)
	case no:
		return other(s)
	}
	if s.end == running {
		r.runEither(s, c, func(b *state) truth { return r.runAll(b, c.Then) }, other)
	}
	return unknown
}

func (r *runner) runWhile(s *state, c *syntax.WhileClause) truth {
	r.runFrame(s, c, skipping, func() {
		for round := 0; ; round++ {
			t := r.runAll(s, c.Cond)
			if c.Until {
				t = t.not()
			}
			if t == no || s.end != running {
				return
			}
			before, started := s.clone(), len(r.Commands)
			r.runAll(s, c.Do)
			if s.end != running {
				return
			}
			if t == unknown || len(r.Commands) > started || round > maxRounds {
				s.join(before, r.at(c, "a loop"))
				return
			}
		}
	})
	return unknown
}

func (r *runner) runFor(s *state, c *syntax.ForClause) truth {
	iter, ok := c.Loop.(*syntax.WordIter)
	if !ok || c.Select {
		why := r.at(c, "a loop")
		if loop, ok := c.Loop.(*syntax.CStyleLoop); ok && loop.Init != nil {
			r.with(s).arithmetic(c, loop.Init)
		}
		r.runFrame(s, c, skipping, func() {
			r.runEither(s, c, func(b *state) truth { return r.runAll(b, c.Do) }, nothing)
		})
		s.suspect(why)
		return unknown
	}
	words := s.parameters()
	if iter.InPos.IsValid() {
		words = r.with(s).expandWords(iter.Items)
	}
	for i, w := range words {
		if i > maxRounds {
			s.suspect(r.at(c, "a long loop"))
			break
		}
		r.with(s).setText(iter.Name.Value, w.Text, w.Unclear)
		stop := false
		r.runFrame(s, c, skipping, func() {
			r.runAll(s, c.Do)
			stop = s.end == skipping && !s.again
		})
		s.again = false
		if stop || s.end != running {
			break
		}
	}
	return unknown
}

func (r *runner) runCase(s *state, c *syntax.CaseClause) truth {
	word, t := r.with(s).literalText(c.Word)
	if t == unknown {
		branches := []func(*state) truth{nothing}
		for _, item := range c.Items {
			branches = append(branches, func(b *state) truth { return r.runAll(b, item.Stmts) })
		}
		r.runEither(s, c, branches...)
		return unknown
	}
	through := false
	for _, item := range c.Items {
		matched := through
		for _, p := range item.Patterns {
			if matched {
				break
			}
			switch r.with(s).matchPattern(word, p) {
			case yes:
				matched = true
			case unknown:
				s.suspect(r.at(p, "a pattern"))
			}
		}
		if !matched {
			continue
		}
		t = r.runAll(s, item.Stmts)
		if through = item.Op == syntax.Fallthrough; item.Op == syntax.Break || s.end != running {
			break
		}
	}
	return t
}

// runSimple evaluates a command with its words, or assignments alone.
func (r *runner) runSimple(s *state, c *syntax.CallExpr) truth {
	words := r.with(s).expandWords(c.Args)
	if len(words) == 0 {
		r.inside = yes
		for _, a := range c.Assigns {
			r.with(s).set(a.Name.Value, r.with(s).assigned(a))
		}
		return r.inside // A=$(B) has the exit status of B
	}
	own := s
	if len(c.Assigns) > 0 {
		own = s.clone()
		for _, a := range c.Assigns {
			v := r.with(own).assigned(a)
			v.exported = true
			r.with(own).set(a.Name.Value, v)
		}
	}
	name := words[0].Text
	if words[0].Unclear == "" {
		if f := r.funcs[name]; f != nil {
			return r.callFunc(s, f, words)
		}
		if t, ok := r.with(s).builtin(c, name, words[1:]); ok {
			return t
		}
	}
	for len(words) > 1 && (name == "exec" || name == "command" || name == "builtin") {
		words = words[1:]
		ends := name == "exec"
		for len(words) > 1 && len(words[0].Text) > 0 && words[0].Text[0] == '-' {
			option := words[0].Text
			if option == "-v" || option == "-V" {
				s.out.write(words[1].Text + "\n") // its directory does not matter
				s.out.suspect(words[1].Unclear)
				return unknown
			}
			if ends && option[len(option)-1] == 'a' {
				words = words[1:] // argv[0]
			}
			words = words[1:]
		}
		if ends {
			defer func() { s.end = exited }()
		}
		name = words[0].Text
	}
	return r.recordProgram(own, words)
}

func (r *runner) recordProgram(s *state, words []conf.Argument) truth {
	r.with(s).noteWrites(words)
	if s.out != nil {
		if t, ok := r.with(s).filterOutput(words); ok {
			return t
		}
		s.out.suspect("the output of " + words[0].Text + " in " + r.file)
		return unknown
	}
	env := conf.Settings{}
	for name, v := range s.vars {
		if v.exported && (!v.unset || v.Unclear != "") {
			env[name] = v.Setting
		}
	}
	r.Commands = append(r.Commands,
		conf.Given{Args: words, Env: env, Doubt: s.doubt, Dir: s.dir, DirUnclear: s.noDir})
	if words[0].Text == "true" {
		return yes
	}
	return unknown
}

func (r *runner) callFunc(s *state, f *syntax.Stmt, words []conf.Argument) truth {
	args, locals := s.args, s.locals
	s.setParameters(words[1:])
	s.locals = map[string]*variable{}
	own, t := s.locals, unknown
	r.runFrame(s, f, returned, func() { t = r.runStmt(s, f) })
	for name, before := range own {
		if delete(s.vars, name); before != nil {
			s.vars[name] = *before
		}
	}
	s.args, s.locals = args, locals
	return t
}

// sourceFile evaluates a file in the same shell.
func (r *runner) sourceFile(s *state, n syntax.Node, words []conf.Argument) truth {
	if len(words) == 0 {
		return no
	}
	name := words[0].Text
	why := words[0].Unclear
	if !path.IsAbs(name) && why == "" {
		why = s.noDir
	}
	if why != "" {
		s.suspect(why)
		return unknown
	}
	if !path.IsAbs(name) {
		name = path.Join(s.dir, name)
	}
	text, err := r.Read(name)
	if err != nil {
		s.suspect(r.at(n, "unreadable file "+name+" ("+err.Error()+") sourced"))
		return unknown
	}
	f, err := parse(string(text), name)
	if err != nil {
		s.suspect(name + ": " + err.Error())
		return unknown
	}
	if !slices.Contains(r.Sources, name) {
		r.Sources = append(r.Sources, name)
	}
	file, args := r.file, s.args
	r.file = name
	r.sourced++
	if len(words) > 1 {
		s.setParameters(words[1:])
	}
	t := unknown
	r.runFrame(s, n, returned, func() { t = r.runAll(s, f.Stmts) })
	r.file, s.args = file, args
	r.sourced--
	return t
}
