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
)

// A testPackage is a package as `go list` describes it, with the tests that were selected.
type testPackage struct {
	ImportPath, Dir           string
	TestGoFiles, XTestGoFiles []string

	tests   []string
	program string // set by compile
}

// selectTests returns the packages that have tests of the tier.
func selectTests(ctx context.Context, t tier, patterns []string, only *regexp.Regexp,
) (packages []*testPackage, err error) {
	list := exec.CommandContext(ctx, "go", "list", "-json=ImportPath,Dir,TestGoFiles,XTestGoFiles")
	list.Args, list.Stderr = append(list.Args, patterns...), os.Stderr
	out, err := list.Output()
	if err != nil {
		return nil, fmt.Errorf("list packages: %w", err)
	}
	for decoder := json.NewDecoder(bytes.NewReader(out)); decoder.More(); {
		p := new(testPackage)
		if err := decoder.Decode(p); err != nil {
			return nil, fmt.Errorf("list packages: %w", err)
		}
		for _, name := range slices.Concat(p.TestGoFiles, p.XTestGoFiles) {
			file, err := parser.ParseFile(token.NewFileSet(), filepath.Join(p.Dir, name), nil,
				parser.SkipObjectResolution)
			if err != nil {
				return nil, err
			}
			p.tests = append(p.tests, testFunctions(file, t.markedOnly)...)
		}
		p.tests = slices.DeleteFunc(p.tests, func(name string) bool { return !only.MatchString(name) })
		if len(p.tests) > 0 {
			packages = append(packages, p)
		}
	}
	if len(packages) == 0 {
		return nil, fmt.Errorf("no test of the %s tier in %v matches %q", t.name, patterns, only)
	}
	return packages, nil
}

var testName = regexp.MustCompile(`^(Test|Fuzz|Example)`)

func testFunctions(file *ast.File, markedOnly bool) (names []string) {
	for _, decl := range file.Decls {
		f, ok := decl.(*ast.FuncDecl)
		if ok && f.Recv == nil && testName.MatchString(f.Name.Name) && f.Name.Name != "TestMain" &&
			(!markedOnly || isMarked(f)) {
			names = append(names, f.Name.Name)
		}
	}
	return names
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

// compile builds the test programs below dir. Go names each after the last element of its import path, so
// packages that share one go into different directories.
func compile(ctx context.Context, t tier, packages []*testPackage, dir string) error {
	args, env := []string{"test", "-c", "-vet=off", "-ldflags=-s -w"}, []string{"GOGC=400"}
	if t.race {
		// Tests pass damaged files to bbolt, which trusts its pages. checkptr would make that fatal.
		args = append(args, "-race", "-gcflags=go.etcd.io/bbolt/...=-d=checkptr=0")
		env, dir = append(env, "CGO_ENABLED=1"), filepath.Join(dir, "race")
	}
	namesakes, batches := map[string]int{}, map[string][]string{}
	for _, p := range packages {
		name := path.Base(p.ImportPath)
		batch := filepath.Join(dir, strconv.Itoa(namesakes[name]))
		namesakes[name]++
		batches[batch] = append(batches[batch], p.ImportPath)
		p.program = filepath.Join(batch, name+".test")
	}
	for batch, paths := range batches {
		cmd := exec.CommandContext(ctx, "go", slices.Concat(args, []string{"-o", batch + "/"}, paths)...)
		cmd.Env, cmd.Stdout, cmd.Stderr = append(os.Environ(), env...), os.Stderr, os.Stderr
		if err := cmd.Run(); err != nil {
			return fmt.Errorf("compile tests: %w", err)
		}
	}
	return nil
}
