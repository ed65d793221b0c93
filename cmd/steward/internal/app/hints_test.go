package app

import (
	"cmp"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/input"
)

var (
	bracedCommand = regexp.MustCompile(`\{(?:\S+ )?steward ([^}]*)\}`)
	// mention matches a command in prose, and the verb that makes it history instead of advice.
	mention = regexp.MustCompile("(?:^|[ (`])steward ([a-z-]+)([a-z -]*` (?:wrote|printed))?")
)

// TestHintsOfTheModule parses the steward commands in all hints. One in a plain string would get no flags.
func TestHintsOfTheModule(t *testing.T) {
	t.Parallel()
	tree, checked := Tree(Options{}), map[string]bool{}
	eachCall(t, func(at token.Position, callee string, args []ast.Expr) {
		advice := ""
		switch callee {
		case "fail.New", "fail.Hint", "fail.Refused":
			advice = literalText(args[len(args)-1])
		case "session.Wanting":
			advice = literalText(args[0])
		case "hint.F":
			for _, m := range bracedCommand.FindAllStringSubmatch(literalText(args[0]), -1) {
				if checked[m[1]] {
					continue
				}
				checked[m[1]] = true
				if err := checkFormat(tree, m[1]); err != nil {
					t.Errorf("%s: %s: %v", at, m[0], err)
				}
			}
		}
		for _, m := range mention.FindAllStringSubmatch(advice, -1) {
			if tree.Root.Find(m[1]) != nil && m[2] == "" {
				t.Errorf("%s: use hint.F for %q", at, advice)
			}
		}
	})
	if len(checked) < 100 {
		t.Errorf("only %d commands were found", len(checked))
	}
	for _, wrong := range []string{"backup", "backup lists", "health --deep %s", "plan show A B", "health --store"} {
		if checkFormat(tree, wrong) == nil {
			t.Errorf("%q is accepted", wrong)
		}
	}
}

// checkFormat checks a command with the verbs of package fmt. A %s that is no flag's value can be any number
// of words, so arguments may be missing.
func checkFormat(tree *command.Tree, format string) error {
	var args []string
	c, before := tree.Root, ""
	for word := range strings.FieldsSeq(format) {
		hasVerb := strings.Contains(word, "%")
		isValue := strings.HasPrefix(before, "-") && !strings.Contains(before, "=") &&
			tree.TakesValue(input.FlagName(before))
		switch before = word; {
		case isValue && (hasVerb || word == strings.ToUpper(word)):
			args = append(args, "0")
		case hasVerb && len(c.Commands) > 0:
			return checkLine(append(args, "--help"))
		case hasVerb && (strings.HasSuffix(word, "s") || word[0] == '-'):
		default:
			args, c = append(args, word), cmp.Or(c.Find(word), c)
		}
	}
	if err := checkLine(args); err != nil && !strings.HasPrefix(err.Error(), "missing argument") {
		return err
	}
	return nil
}

// eachCall visits the calls of the form package.Function in the product's code.
func eachCall(t *testing.T, visit func(at token.Position, callee string, args []ast.Expr)) {
	files := token.NewFileSet()
	read := func(path string, _ fs.DirEntry, err error) error {
		if err != nil || filepath.Ext(path) != ".go" || strings.HasSuffix(path, "_test.go") {
			return err
		}
		file, err := parser.ParseFile(files, path, nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		for n := range ast.Preorder(file) {
			if call, ok := n.(*ast.CallExpr); ok {
				visit(files.Position(call.Pos()), types.ExprString(call.Fun), call.Args)
			}
		}
		return nil
	}
	for _, dir := range []string{"backup", "cmd", "internal", "membership", "restore"} {
		if err := filepath.WalkDir(filepath.Join("../../../..", dir), read); err != nil {
			t.Fatal(err)
		}
	}
}

// literalText returns a string expression, with %s for the parts that are no literals.
func literalText(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.BasicLit:
		text, _ := strconv.Unquote(e.Value)
		return text
	case *ast.BinaryExpr:
		return literalText(e.X) + literalText(e.Y)
	case *ast.CallExpr:
		if types.ExprString(e.Fun) == "fmt.Sprintf" {
			return literalText(e.Args[0])
		}
	}
	return "%s"
}

// TestHintsGetTheirFlags checks which flags of a run reach the next command.
func TestHintsGetTheirFlags(t *testing.T) {
	t.Setenv("STEWARD_S3_REGION", "from-the-environment")
	const all = "--store /s --s3-path-style --user root --password-file p --identity a,b -y --allow-unsigned why"
	for _, c := range []struct {
		given string
		next  hint.Text
		want  string
	}{
		{all, hint.F("{steward backup list}; {ls}"), "steward backup list --store /s --s3-path-style; ls"},
		{all, hint.F("{sudo steward member list}"), "sudo steward member list --user root --password-file p"},
		{all, hint.F("{steward member list --user NAME}"), "steward member list --user NAME"},
		{all, hint.F("{steward backup list --store=/other}"), "steward backup list --store=/other"},
		{all, hint.F("{steward backup prune --store /s}"), "steward backup prune --store /s --s3-path-style"},
		{all, hint.F("{steward health}").Elsewhere(), "steward health"},
		{all, hint.F("{steward health --help}"), "steward health --help"},
		{all, hint.F("{steward setup --card}"), "steward setup --card"},
		{"--identity a,b", hint.F("{steward keys get -- -k}"), "steward keys get --identity a --identity b -- -k"},
		{"--cluster a --endpoints a:1", hint.F("{steward health --cluster b}"), "steward health --cluster b"},
		{"--user= --config=-c", hint.F("{steward health}"), "steward health --config=-c --user ''"},
		{"--user root:secret --store s3://a:secret@b", hint.F("{steward health}"), "steward health"},
		{"--identity /dev/fd/63", hint.F("{steward drill}"), "steward drill"},
		{"--identity AGE-SECRET-KEY-1X", hint.F("{steward drill}"), "steward drill"},
	} {
		call, err := Tree(Options{}).Parse(strings.Fields("health " + c.given)...)
		if err != nil {
			t.Fatal(err)
		}
		page := call.Page()
		page.Line("%s", c.next)
		page.Line("%s", call.Complete(c.next))
		if want := strings.Repeat(c.want+"\n", 2); page.String() != want {
			t.Errorf("after %s:\n%swant:\n%s", c.given, page, want)
		}
	}
}
