package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

const allPackages = "./..."

// A testPackage is a package as `go list` describes it, with what its test files contain.
type testPackage struct {
	ImportPath, Dir           string
	Match                     []string // the patterns that name it
	TestGoFiles, XTestGoFiles []string

	name string // its directory within the module
	// namesakes counts the earlier packages of the module whose import path has the same last element.
	namesakes int
	functions []testFunction
	// upwardPaths are its strings that begin with "../". A test may pass one to a child process.
	upwardPaths []string
}

// A testFunction is a test, a fuzz target or an example.
type testFunction struct {
	dir    string // within the module
	name   string
	marked bool // it calls one of marks
}

// listPackages returns all packages of the module, whatever the patterns match. So a test program has the
// same place in every run, and is not linked again.
func listPackages(ctx context.Context, root string, patterns []string) ([]*testPackage, error) {
	args := []string{"list", "-find", "-json=ImportPath,Dir,Match,TestGoFiles,XTestGoFiles", allPackages}
	list := exec.CommandContext(ctx, "go", append(args, patterns...)...)
	list.Dir = root
	list.Stderr = os.Stderr
	out, err := list.Output()
	if err != nil {
		return nil, fmt.Errorf("list packages: %w", err)
	}
	var packages []*testPackage
	seen := map[string]int{}
	for decoder := json.NewDecoder(bytes.NewReader(out)); decoder.More(); {
		p := new(testPackage)
		err = decoder.Decode(p)
		if err != nil {
			return nil, fmt.Errorf("list packages: %w", err)
		}
		p.namesakes = seen[path.Base(p.ImportPath)]
		seen[path.Base(p.ImportPath)]++
		p.name = strings.TrimPrefix(p.Dir, root+"/")
		err = p.parseTests()
		if err != nil {
			return nil, err
		}
		packages = append(packages, p)
	}
	return packages, nil
}

// isRequested reports whether a pattern of the request names the package, beside listPackages' own.
func (p *testPackage) isRequested() bool { return len(p.Match) > 1 }

var testName = regexp.MustCompile(`^(Test|Fuzz|Example)`)

func (p *testPackage) parseTests() error {
	for _, name := range slices.Concat(p.TestGoFiles, p.XTestGoFiles) {
		file, err := parser.ParseFile(token.NewFileSet(), filepath.Join(p.Dir, name), nil,
			parser.SkipObjectResolution)
		if err != nil && p.isRequested() {
			return err
		}
		if err != nil {
			continue
		}
		for node := range ast.Preorder(file) {
			switch n := node.(type) {
			case *ast.FuncDecl:
				if n.Recv == nil && testName.MatchString(n.Name.Name) && n.Name.Name != "TestMain" {
					p.functions = append(p.functions, testFunction{p.name, n.Name.Name, isMarked(n)})
				}
			case *ast.BasicLit:
				text, _ := strconv.Unquote(n.Value)
				if strings.HasPrefix(text, "../") {
					p.upwardPaths = append(p.upwardPaths, text)
				}
			}
		}
	}
	return nil
}

// marks are the calls by which a test function joins the system tier.
var marks = []string{"lab.System", "lab.Thorough", "lab.Versions"}

func isMarked(f *ast.FuncDecl) bool {
	for node := range ast.Preorder(f) {
		if s, ok := node.(*ast.SelectorExpr); ok && slices.Contains(marks, types.ExprString(s)) {
			return true
		}
	}
	return false
}
