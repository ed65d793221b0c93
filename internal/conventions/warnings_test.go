package conventions

import (
	"go/ast"
	"go/types"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	handLabelled = regexp.MustCompile(`^"(?i:warning): `)
	// printers take a format, and print one line for people.
	printers = []string{"Note", "note", "Say", "say", "Line"}
	// withoutResult are files whose warnings belong to no plan.
	withoutResult = []string{"plancmd/status.go", "restore/drill/drill.go"}
)

// TestWarningsAreTyped: only then does a result get them.
func TestWarningsAreTyped(t *testing.T) {
	inspectProduct(t, func(path string, n ast.Node) string {
		call, ok := n.(*ast.CallExpr)
		isThis := func(file string) bool { return strings.HasSuffix(path, file) }
		if !ok || len(call.Args) == 0 || !slices.Contains(printers, methodOf(call)) ||
			slices.ContainsFunc(withoutResult, isThis) {
			return ""
		}
		if format, ok := call.Args[0].(*ast.BasicLit); ok && handLabelled.MatchString(format.Value) {
			return "a warning is printed as a note; use Warn"
		}
		return ""
	})
}

// TestYesSkipsNoWarning: no plan and no warning depends on --yes, except through the frame.
func TestYesSkipsNoWarning(t *testing.T) {
	shows := []string{"Preview", "PrintTo", "Note", "Warn", "Alert", "Caution"}
	inspectProduct(t, func(_ string, n ast.Node) string {
		branch, ok := n.(*ast.IfStmt)
		if !ok || !contains(branch.Cond, isNotYes) || !contains(branch.Body, func(n ast.Node) bool {
			call, ok := n.(*ast.CallExpr)
			return ok && slices.Contains(shows, methodOf(call))
		}) {
			return ""
		}
		return "--yes skips more than a question; use PreviewUnlessYes"
	})
}

// inspectProduct reports each node outside tests of which check names a fault.
func inspectProduct(t *testing.T, check func(path string, n ast.Node) (fault string)) {
	for _, files := range parseAll(t, true) {
		for _, f := range files {
			if strings.HasSuffix(f.path, "_test.go") {
				continue
			}
			for _, d := range f.Decls {
				ast.Inspect(d, func(n ast.Node) bool {
					if fault := check(f.path, n); fault != "" {
						t.Errorf("%s:%d: %s", f.path, f.fset.Position(n.Pos()).Line, fault)
					}
					return true
				})
			}
		}
	}
}

func methodOf(call *ast.CallExpr) string {
	if method, ok := call.Fun.(*ast.SelectorExpr); ok {
		return method.Sel.Name
	}
	return ""
}

func isNotYes(n ast.Node) bool {
	not, ok := n.(*ast.UnaryExpr)
	if !ok {
		return false
	}
	field, ok := not.X.(*ast.SelectorExpr)
	return ok && field.Sel.Name == "Yes"
}

func contains(root ast.Node, is func(ast.Node) bool) (found bool) {
	ast.Inspect(root, func(n ast.Node) bool {
		found = found || is(n)
		return !found
	})
	return found
}

// TestCommandsInBraces: a command in the prose of advice would be printed without the run's flags.
func TestCommandsInBraces(t *testing.T) {
	inProse := regexp.MustCompile(`(^"|[:;] )steward (backup|doctor|health|kube|member|plan|recover|restore|setup|tls)\b`)
	hasCommand := func(n ast.Node) bool {
		text, isLiteral := n.(*ast.BasicLit)
		return isLiteral && inProse.MatchString(text.Value)
	}
	inspectProduct(t, func(_ string, n ast.Node) string {
		call, isCall := n.(*ast.CallExpr)
		makers := []string{"hint.Plain", "hint.F", "hint.List", "steps", "fail.New", "fail.Hint", "fail.Refused"}
		if isCall && slices.Contains(makers, types.ExprString(call.Fun)) && contains(call, hasCommand) {
			return "write the command in braces, with hint.F"
		}
		return ""
	})
}
