package conventions

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"slices"
	"strings"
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
	const commands = "cmd/steward/internal/"
	listings := []string{
		"Catalog", "JudgedCatalog", "FoldedCatalog", "BackupCatalog", "RecentCatalog", "ComparedCatalogs",
		"UsableCatalog", "repo.OpenView", "timeline.ReadHistory",
	}
	uses := []string{"backup.Export", "backup.Compact", "backup.Show", "backup.Copy", "restore.Prepare", "drill.Run"}
	excepted := map[string]string{
		"app/complete.go":            "offers all IDs",
		"backupcmd/list_findings.go": "shows all backups",
		"backupcmd/verify.go":        "checks every history of one store",
		"command/infer.go":           "asks which etcd the backups are of",
		"command/signing_key.go":     "asks whether there is any backup",
		"recovery/plan.go":           "gets its point from restorecmd",
		"setupcmd/history.go":        "judges the running cluster",
		"setupcmd/retention.go":      "judges all backups",
		"setupcmd/store.go":          "tests the right to list",
	}
	for _, p := range packages(t) {
		dir, isCommand := strings.CutPrefix(p.name(), commands)
		if !isCommand {
			continue
		}
		for _, name := range p.GoFiles {
			f, err := parser.ParseFile(token.NewFileSet(), filepath.Join(p.Dir, name), nil, 0)
			if err != nil {
				t.Fatal(err)
			}
			asks := calls(f, "source.Choose", "source.ChooseStore", "source.View")
			if excepted[dir+"/"+name] == "" && (calls(f, listings...) || calls(f, uses...) && !asks) {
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
