package main

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"slices"
	"strconv"
	"strings"
)

// A mutant is a source file with one change: the bytes from start to end are replaced.
type mutant struct {
	file       string
	line       int
	start, end int
	was, with  string
}

func (m mutant) apply(source []byte) []byte {
	return slices.Concat(source[:m.start], []byte(m.with), source[m.end:])
}

func (m mutant) String() string {
	short := func(s string) string {
		if r := []rune(strings.Join(strings.Fields(s), " ")); len(r) > 50 {
			return string(r[:50]) + "…"
		}
		return strings.Join(strings.Fields(s), " ")
	}
	return fmt.Sprintf("%s:%d: %q -> %q", m.file, m.line, short(m.was), short(m.with))
}

// swapped has what replaces an operator or a keyword. A comparison is both negated and moved by one.
var swapped = map[token.Token][]string{
	token.EQL: {"!="}, token.NEQ: {"=="},
	token.LSS: {"<=", ">="}, token.LEQ: {"<", ">"}, token.GTR: {">=", "<="}, token.GEQ: {">", "<"},
	token.LAND: {"||"}, token.LOR: {"&&"}, token.NOT: {""},
	token.ADD: {"-"}, token.SUB: {"+"}, token.MUL: {"/"}, token.QUO: {"*"},
	token.INC: {"--"}, token.DEC: {"++"}, token.ADD_ASSIGN: {"-="}, token.SUB_ASSIGN: {"+="},
	token.BREAK: {"continue"}, token.CONTINUE: {"break"},
}

var opposite = map[string]string{
	"true": "false", "false": "true", "min": "max", "max": "min", "Before": "After", "After": "Before",
}

// mutantsOf returns every mutant of a file, in the order of the source. With names, it mutates only the
// functions of those names. Some mutants do not compile.
func mutantsOf(file string, source []byte, names []string) ([]mutant, error) {
	files := token.NewFileSet()
	tree, err := parser.ParseFile(files, file, source, parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	m := &mutator{file: files.File(tree.Pos()), source: source}
	for _, decl := range tree.Decls {
		if f, ok := decl.(*ast.FuncDecl); len(names) == 0 || ok && slices.Contains(names, f.Name.Name) {
			ast.Inspect(decl, func(n ast.Node) bool { m.visit(n); return true })
		}
	}
	return m.mutants, nil
}

type mutator struct {
	file    *token.File
	source  []byte
	mutants []mutant
}

func (m *mutator) visit(n ast.Node) {
	switch n := n.(type) {
	case *ast.BinaryExpr:
		m.swap(n.OpPos, n.Op)
	case *ast.UnaryExpr:
		m.swap(n.OpPos, n.Op)
	case *ast.IncDecStmt:
		m.swap(n.TokPos, n.Tok)
	case *ast.BranchStmt:
		m.swap(n.TokPos, n.Tok)
	case *ast.AssignStmt:
		if m.swap(n.TokPos, n.Tok); n.Tok == token.ASSIGN {
			m.replace(n.Pos(), n.End(), "")
		}
	case *ast.ExprStmt:
		m.replace(n.Pos(), n.End(), "")
	case *ast.IfStmt: // the condition stays, so that its variables are still used
		m.replace(n.Cond.Pos(), n.Cond.End(), "false && ("+m.text(n.Cond.Pos(), n.Cond.End())+")")
	case *ast.Ident:
		if with, ok := opposite[n.Name]; ok {
			m.replace(n.Pos(), n.End(), with)
		}
	case *ast.BasicLit:
		if v, err := strconv.ParseInt(n.Value, 0, 63); n.Kind == token.INT && err == nil {
			m.replace(n.Pos(), n.End(), strconv.FormatInt(v+1, 10))
		}
	case *ast.CompositeLit:
		m.dropEntries(n)
	}
}

// dropEntries leaves out each entry of a table, and each named field of a struct.
func (m *mutator) dropEntries(table *ast.CompositeLit) {
	for i, entry := range table.Elts {
		end := table.Rbrace
		if i+1 < len(table.Elts) {
			end = table.Elts[i+1].Pos()
		}
		if _, keyed := entry.(*ast.KeyValueExpr); keyed {
			m.replace(entry.Pos(), end, "")
		}
	}
}

func (m *mutator) swap(at token.Pos, op token.Token) {
	for _, with := range swapped[op] {
		m.replace(at, at+token.Pos(len(op.String())), with)
	}
}

func (m *mutator) text(from, to token.Pos) string {
	return string(m.source[m.file.Offset(from):m.file.Offset(to)])
}

func (m *mutator) replace(from, to token.Pos, with string) {
	m.mutants = append(m.mutants, mutant{
		file: m.file.Name(), line: m.file.Line(from), start: m.file.Offset(from), end: m.file.Offset(to),
		was: m.text(from, to), with: with,
	})
}
