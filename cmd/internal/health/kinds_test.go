package health

import (
	"go/ast"
	"go/constant"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// TestEveryKindHasOneRow looks at each constant of type Kind in the checks, whether a test reaches it or not.
func TestEveryKindHasOneRow(t *testing.T) {
	paths, _ := filepath.Glob("*.go")
	set := token.NewFileSet()
	var files []*ast.File
	for _, path := range paths {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(set, path, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, file)
	}
	// Kind is of this package, so the errors about missing imports do not matter.
	info := types.Info{Types: map[ast.Expr]types.TypeAndValue{}}
	_, _ = (&types.Config{Error: func(error) {}}).Check("health", set, files, &info)
	used := map[Kind]bool{}
	for expr, v := range info.Types {
		at := set.Position(expr.Pos())
		if v.Value == nil || v.Type.String() != "health.Kind" || at.Filename == "kinds.go" {
			continue
		}
		k := Kind(constant.StringVal(v.Value))
		used[k] = true
		if !slices.Contains(Kinds, k) {
			t.Errorf("%s: %s has no row in kinds.go", at, k)
		}
	}
	for i, k := range Kinds {
		if !used[k] || order(k) != i {
			t.Errorf("the row of %s is unused, or there are two", k)
		}
	}
}
