package shell

import (
	"errors"
	"io/fs"
	"regexp"
	"strconv"

	"mvdan.cc/sh/v3/expand"
	"mvdan.cc/sh/v3/pattern"
	"mvdan.cc/sh/v3/syntax"

	"etcd-steward/internal/host/conf"
)

// testExpr evaluates [[ ... ]].
func (x scope) testExpr(expr syntax.TestExpr) truth {
	switch expr := expr.(type) {
	case *syntax.ParenTest:
		return x.testExpr(expr.X)
	case *syntax.Word:
		text, t := x.literalText(expr)
		if t == yes {
			t = truthOf(text != "")
		}
		return t
	case *syntax.UnaryTest:
		if expr.Op == syntax.TsNot {
			return x.testExpr(expr.X).not()
		}
		w, ok := expr.X.(*syntax.Word)
		if !ok {
			return unknown
		}
		text, t := x.literalText(w)
		if t == yes {
			t = x.testUnary(expr.Op.String(), text)
		}
		return t
	case *syntax.BinaryTest:
		return x.testBinary(expr)
	}
	return unknown
}

// literalText expands a word; it is unknown if that is unclear.
func (x scope) literalText(w *syntax.Word) (string, truth) {
	e := x.environ()
	text, err := expand.Literal(x.config(e), w)
	if err != nil || e.unclear != "" {
		return "", unknown
	}
	return text, yes
}

func (x scope) testBinary(expr *syntax.BinaryTest) truth {
	switch expr.Op {
	case syntax.AndTest:
		return and(x.testExpr(expr.X), x.testExpr(expr.Y))
	case syntax.OrTest:
		return and(x.testExpr(expr.X).not(), x.testExpr(expr.Y).not()).not()
	}
	left, ok1 := expr.X.(*syntax.Word)
	right, ok2 := expr.Y.(*syntax.Word)
	if !ok1 || !ok2 {
		return unknown
	}
	a, t := x.literalText(left)
	if t == unknown {
		return unknown
	}
	switch expr.Op {
	case syntax.TsMatch, syntax.TsMatchShort:
		return x.matchPattern(a, right)
	case syntax.TsNoMatch:
		return x.matchPattern(a, right).not()
	}
	b, t := x.literalText(right)
	if t == unknown {
		return unknown
	}
	if expr.Op == syntax.TsReMatch {
		rx, err := regexp.Compile(b)
		if err != nil {
			return unknown
		}
		found := rx.FindStringSubmatch(a)
		x.set("BASH_REMATCH", variable{list: append([]string{}, found...)})
		return truthOf(found != nil)
	}
	return compare(expr.Op.String(), a, b)
}

// matchPattern reports whether a text matches a shell pattern.
func (x scope) matchPattern(text string, word *syntax.Word) truth {
	e := x.environ()
	p, err := expand.Pattern(x.config(e), word)
	if err != nil || e.unclear != "" {
		return unknown
	}
	expr, err := pattern.Regexp(p, pattern.EntireString)
	if err != nil {
		return unknown
	}
	rx, err := regexp.Compile(expr)
	if err != nil {
		return unknown
	}
	return truthOf(rx.MatchString(text))
}

func and(a, b truth) truth {
	switch {
	case a == no || b == no:
		return no
	case a == yes && b == yes:
		return yes
	}
	return unknown
}

// testUnary tests a text or a file.
func (x scope) testUnary(op, text string) truth {
	switch op {
	case "-z":
		return truthOf(text == "")
	case "-n":
		return truthOf(text != "")
	case "-v":
		_, ok := x.vars[text]
		if !ok && x.doubt != "" {
			return unknown
		}
		return truthOf(ok)
	case "-t":
		return no
	}
	if text == "" {
		return no
	}
	if !x.locates(text) {
		return unknown
	}
	st, err := x.Stat(x.absolute(text))
	switch {
	case errors.Is(err, fs.ErrNotExist) && op != "-x":
		return no
	case err != nil:
		return unknown // a program may be installed later
	}
	switch op {
	case "-e", "-a", "-r":
		return yes
	case "-f":
		return truthOf(st.Mode().IsRegular())
	case "-d":
		return truthOf(st.IsDir())
	case "-s":
		return truthOf(st.Size() > 0)
	case "-x":
		if st.Mode().Perm()&0o111 != 0 {
			return yes
		}
	case "-S":
		return truthOf(st.Mode()&fs.ModeSocket != 0)
	case "-p":
		return truthOf(st.Mode()&fs.ModeNamedPipe != 0)
	}
	return unknown
}

func compare(op, a, b string) truth {
	switch op {
	case "=", "==":
		return truthOf(a == b)
	case "!=":
		return truthOf(a != b)
	}
	x, err1 := strconv.Atoi(a)
	y, err2 := strconv.Atoi(b)
	if err1 != nil || err2 != nil {
		return unknown
	}
	switch op {
	case "-eq":
		return truthOf(x == y)
	case "-ne":
		return truthOf(x != y)
	case "-lt":
		return truthOf(x < y)
	case "-le":
		return truthOf(x <= y)
	case "-gt":
		return truthOf(x > y)
	case "-ge":
		return truthOf(x >= y)
	}
	return unknown
}

// testWords evaluates the words of [ ... ].
func (x scope) testWords(words []conf.Argument) truth {
	for i, w := range words {
		if w.Text == "-o" && i > 0 && i+1 < len(words) {
			return and(x.testWords(words[:i]).not(), x.testWords(words[i+1:]).not()).not()
		}
	}
	for i, w := range words {
		if w.Text == "-a" && i > 0 && i+1 < len(words) {
			return and(x.testWords(words[:i]), x.testWords(words[i+1:]))
		}
	}
	if len(words) > 1 && words[0].Text == "!" {
		return x.testWords(words[1:]).not()
	}
	for _, w := range words {
		if w.Unclear != "" {
			return unknown
		}
	}
	switch len(words) {
	case 0:
		return no
	case 1:
		return truthOf(words[0].Text != "")
	case 2:
		return x.testUnary(words[0].Text, words[1].Text)
	case 3:
		return compare(words[1].Text, words[0].Text, words[2].Text)
	}
	return unknown
}

func (x scope) arithmetic(c syntax.Node, expr syntax.ArithmExpr) truth {
	e := x.environ()
	n, err := expand.Arithm(x.config(e), expr)
	if err != nil {
		x.suspect(x.at(c, "arithmetic"))
		return unknown
	}
	if e.unclear != "" {
		return unknown
	}
	return truthOf(n != 0)
}
