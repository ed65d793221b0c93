package conventions

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"regexp"
	"slices"
	"testing"
)

// TestStoreAbilities: code asks a store for its abilities. A question for the kind of a store gives the
// wrong answer for the next kind.
func TestStoreAbilities(t *testing.T) {
	parsers := []string{
		"backup/store.parseURL", "cmd/internal/config.relativeFileURL", "restore/planner.LocalDir",
	}
	for p, files := range parseAll(t, false) {
		for _, f := range files {
			for _, d := range f.Decls {
				fn, ok := d.(*ast.FuncDecl)
				if !ok || !p.product() || slices.Contains(parsers, p.name()+"."+fn.Name.Name) {
					continue
				}
				for _, question := range kindQuestions(fn) {
					t.Errorf("%s.%s asks for the kind of a store: %s", p.name(), fn.Name.Name, question)
				}
			}
		}
	}
}

func TestKindQuestions(t *testing.T) {
	for code, want := range map[string]int{
		`strings.HasPrefix(strings.ToLower(url), "s3:")`: 1, `u.Scheme != "az"`: 1,
		`store.Directory(url) == ""`: 1, `st.(*s3Store)`: 1, `func() { switch st.(type) { case *fileStore: } }`: 1,
		`store.AbilitiesOfURL(url).Shared`: 0, `os.Stat(store.Directory(url))`: 0, `u.Scheme == "https"`: 0,
	} {
		e, err := parser.ParseExpr(code)
		if err != nil {
			t.Fatal(err)
		}
		if got := kindQuestions(e); len(got) != want {
			t.Errorf("%s: got %q, want %d", code, got, want)
		}
	}
}

var kindQuestion = regexp.MustCompile(`^strings\.(Has|Cut)Prefix\(.*, "(s3|az|file):/*"\)$|` +
	`^store\.Directory\([^ ]*\) [!=]= ""$|^[^ ]*\.Scheme [!=]= "(s3|az|file)"$|^\*(s3|azure|file)Store$`)

// kindQuestions returns the expressions that tell stores apart by their kind.
func kindQuestions(code ast.Node) (found []string) {
	for n := range ast.Preorder(code) {
		var asked []ast.Expr
		switch n := n.(type) {
		case *ast.CallExpr:
			asked = append(asked, n)
		case *ast.BinaryExpr:
			if n.Op == token.EQL || n.Op == token.NEQ {
				asked = append(asked, n)
			}
		case *ast.TypeAssertExpr:
			asked = append(asked, n.Type)
		case *ast.CaseClause:
			asked = slices.DeleteFunc(slices.Clone(n.List), func(e ast.Expr) bool {
				_, isType := e.(*ast.StarExpr)
				return !isType
			})
		}
		for _, e := range asked {
			if e != nil && kindQuestion.MatchString(types.ExprString(e)) {
				found = append(found, types.ExprString(e))
			}
		}
	}
	return found
}
