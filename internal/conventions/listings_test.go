package conventions

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"regexp"
	"slices"
	"testing"
)

// TestPlainListings: a plain catalog needs 1 kB for each segment, and gives the same results as a folded one.
// So no other test notices a command that stops folding. See docs/develop/change-log.md.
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

// TestOneChooser: commands leave listing and choosing to package source and the inventory. Whoever composes
// that anew forgets a break, a signer or a copy, and means another backup than the other commands.
func TestOneChooser(t *testing.T) {
	commands := regexp.MustCompile(`^cmd/(?:steward/internal|internal/operation)/(.*)`)
	listings := []string{
		"Catalog", "JudgedCatalog", "FoldedCatalog", "BackupCatalog", "RecentCatalog", "ComparedCatalogs",
		"UsableCatalog", "repo.OpenView", "timeline.ReadHistory",
	}
	uses := []string{"backup.Export", "backup.Compact", "backup.Show", "backup.Copy", "restore.Prepare", "drill.Run"}
	excepted := map[string]string{
		"app/complete.go":            "offers all IDs",
		"backupcmd/list_findings.go": "shows all backups",
		"backupcmd/verify.go":        "checks every history of one store",
		"enroll/retention.go":        "judges all backups",
		"enroll/store.go":            "tests the right to list, and judges the running cluster",
	}
	for _, p := range packages(t) {
		dir := commands.FindStringSubmatch(p.name())
		if dir == nil {
			continue
		}
		for _, name := range p.GoFiles {
			f, err := parser.ParseFile(token.NewFileSet(), filepath.Join(p.Dir, name), nil, 0)
			if err != nil {
				t.Fatal(err)
			}
			asks := calls(f, "source.Choose", "source.ChooseStore", "source.View")
			if excepted[dir[1]+"/"+name] == "" && (calls(f, listings...) || calls(f, uses...) && !asks) {
				t.Errorf("%s/%s chooses a backup by itself: call source.Choose", p.name(), name)
			}
		}
	}
}

// calls reports whether code calls a method with one of these names, or one of these qualified functions.
func calls(code ast.Node, names ...string) bool {
	for n := range ast.Preorder(code) {
		if call, ok := n.(*ast.CallExpr); ok {
			sel, ok := call.Fun.(*ast.SelectorExpr)
			if ok && (slices.Contains(names, sel.Sel.Name) || slices.Contains(names, types.ExprString(sel))) {
				return true
			}
		}
	}
	return false
}
