package shell

import (
	"path"
	"slices"

	"mvdan.cc/sh/v3/syntax"

	"etcd-steward/internal/host/conf"
)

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
