package shell

import (
	"strings"

	"mvdan.cc/sh/v3/syntax"
)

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
