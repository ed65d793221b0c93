// Package compat guards two promises: what the user docs show keeps working, and the data that a release
// stored opens in every later one. It has tests only, which compare this tree with the records in testdata,
// and build the Go examples (docs/develop/testing.md).
package compat

import (
	"errors"
	"go/ast"
	"go/constant"
	"iter"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"

	"golang.org/x/tools/go/packages"

	"etcd-steward/integration/lab"
)

const module = "etcd-steward/"

var loadProduct = sync.OnceValues(func() ([]*packages.Package, error) {
	all, err := packages.Load(&packages.Config{
		Mode: packages.LoadSyntax, Dir: lab.Root(),
	}, "./cmd/...", "./internal/...", "./backup/...", "./restore/...", "./membership/...")
	if packages.PrintErrors(all) > 0 {
		return nil, errors.New("the product does not compile")
	}
	slices.SortFunc(all, func(a, b *packages.Package) int { return strings.Compare(a.PkgPath, b.PkgPath) })
	return slices.DeleteFunc(all, func(p *packages.Package) bool {
		return strings.HasSuffix(p.Name, "test") // helpers for tests promise nothing
	}), err
})

// product returns the type-checked packages. Reflection would miss main packages and unexported types.
func product(t *testing.T) []*packages.Package {
	t.Helper()
	all, err := loadProduct()
	check(t, err)
	return all
}

// productNodes yields the syntax nodes of all packages.
func productNodes(t *testing.T) iter.Seq2[*packages.Package, ast.Node] {
	return func(yield func(*packages.Package, ast.Node) bool) {
		for _, p := range product(t) {
			for _, file := range p.Syntax {
				for n := range ast.Preorder(file) {
					if !yield(p, n) {
						return
					}
				}
			}
		}
	}
}

// constantString returns the value of a constant string expression, or "".
func constantString(p *packages.Package, e ast.Expr) string {
	if v := p.TypesInfo.Types[e].Value; v != nil && v.Kind() == constant.String {
		return constant.StringVal(v)
	}
	return ""
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func readFile(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	check(t, err)
	return string(text)
}
