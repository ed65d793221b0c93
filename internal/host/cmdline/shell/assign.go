package shell

import (
	"cmp"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/expand"
	"mvdan.cc/sh/v3/syntax"

	"etcd-steward/internal/host/conf"
)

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
