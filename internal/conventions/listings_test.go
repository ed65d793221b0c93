package conventions

import (
	"go/ast"
	"slices"
	"testing"
)

// TestPlainListings: a plain catalog needs 1 kB for each segment, and gives the same results as a folded one.
// So no other test notices a command that stops folding. See docs/reference/change-log.md.
func TestPlainListings(t *testing.T) {
	fallbacks := []string{
		"backup/point.searchCatalog", "backup/repo.BackupCatalog", "backup/repo.below",
		"backup/repo.settleFolds",
	}
	var callers []string
	for p, files := range parseAll(t, false) {
		for _, f := range files {
			for _, d := range f.Decls {
				if fn, ok := d.(*ast.FuncDecl); ok && p.product() && calls(fn, "Catalog", "JudgedCatalog") {
					callers = append(callers, p.name()+"."+fn.Name.Name)
				}
			}
		}
	}
	if slices.Sort(callers); !slices.Equal(callers, fallbacks) {
		t.Errorf("plain listings in %v, want only %v: use FoldedCatalog or BackupCatalog", callers, fallbacks)
	}
}

// calls reports whether a function calls a method with one of these names.
func calls(fn *ast.FuncDecl, methods ...string) bool {
	for n := range ast.Preorder(fn) {
		if call, ok := n.(*ast.CallExpr); ok {
			if sel, ok := call.Fun.(*ast.SelectorExpr); ok && slices.Contains(methods, sel.Sel.Name) {
				return true
			}
		}
	}
	return false
}
