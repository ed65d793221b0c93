package health

import (
	"go/ast"
	"go/parser"
	"go/token"
	"regexp"
	"strings"
	"testing"

	"etcd-steward/integration/manual"
)

// rowComment matches the severity and the meaning in the comment of a row.
var rowComment = regexp.MustCompile(`(?s)^((?:info|warning|critical)[^:]*):\s(.*)`)

// TestDocs generates the tables of findings from the comments in kinds.go.
func TestDocs(t *testing.T) {
	titles := []string{"Kind", "Severity", "Meaning"}
	members := [][]string{titles}
	backups := [][]string{titles}
	for i, comment := range rowComments(t) {
		kind := Kinds[i]
		m := rowComment.FindStringSubmatch(comment)
		if m == nil {
			t.Fatalf("the row of %s needs a comment such as // warning: A member is behind.", kind)
		}
		cells := []string{"`" + string(kind) + "`", m[1], m[2]}
		if kind.OfBackups() {
			backups = append(backups, cells)
		} else {
			members = append(members, cells)
		}
	}
	manual.Table(t, "docs/reference/checks.md", "findings of members", members)
	manual.Table(t, "docs/reference/checks.md", "findings of backups", backups)
}

// rowComments returns the comment of each of Kinds.
func rowComments(t *testing.T) (all []string) {
	t.Helper()
	set := token.NewFileSet()
	file, err := parser.ParseFile(set, "kinds.go", nil, parser.ParseComments)
	if err != nil {
		t.Fatal(err)
	}
	comments := ast.NewCommentMap(set, file, file.Comments)
	for node := range ast.Preorder(file) {
		call, ok := node.(*ast.CallExpr)
		if !ok {
			continue
		}
		if name, ok := call.Fun.(*ast.Ident); ok && name.Name == "row" {
			var text strings.Builder
			for _, group := range comments[call] {
				text.WriteString(group.Text())
			}
			all = append(all, text.String())
		}
	}
	if len(all) != len(Kinds) {
		t.Fatalf("kinds.go has %d rows for %d kinds", len(all), len(Kinds))
	}
	return all
}
