package compat

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"regexp"
	"slices"
	"strings"
	"testing"

	"golang.org/x/exp/apidiff"
	"golang.org/x/tools/go/packages"
)

var (
	publicPackage = regexp.MustCompile(`^` + module + `(backup|restore|membership)(/|$)`)
	productName   = regexp.MustCompile(`(` + module + `[\w/]+)\.(\w+)`)
)

// TestGoAPI compares the exported API with the released one. The baseline is Go source without bodies: export
// data cannot be reviewed, and its readers support only two versions of Go.
func TestGoAPI(t *testing.T) {
	// Not parallel: with an empty cache, loading the product and building it would both compile everything.
	current := map[string]*types.Package{}
	packages.Visit(product(t), nil, func(p *packages.Package) { current[p.PkgPath] = p.Types })
	released := baseline{
		sources: releasedList(t, "api", declareAPI(t, current)), current: current,
		files: token.NewFileSet(), checked: map[string]*types.Package{},
	}
	for _, path := range released.sources.sections() {
		old, err := released.Import(path)
		check(t, err)
		if current[path] == nil {
			t.Errorf("%s: removed", path)
			continue
		}
		for _, change := range apidiff.Changes(old, current[path]).Changes {
			if !change.Compatible {
				t.Errorf("%s: %s", path, change.Message)
			}
		}
	}
}

// A baseline imports the released packages of this module, and the current ones of other modules.
type baseline struct {
	sources          list
	files            *token.FileSet
	current, checked map[string]*types.Package
}

// Import implements types.Importer.
func (b baseline) Import(path string) (*types.Package, error) {
	switch {
	case b.checked[path] != nil:
		return b.checked[path], nil
	case b.sources[path] == nil && b.current[path] == nil:
		return nil, fmt.Errorf("package %s is part of the released API, but no longer a dependency", path)
	case b.sources[path] == nil:
		return b.current[path], nil
	}
	file, err := parser.ParseFile(b.files, path, strings.Join(b.sources[path], "\n"), 0)
	if err != nil {
		return nil, err
	}
	config := types.Config{Importer: b, IgnoreFuncBodies: true}
	b.checked[path], err = config.Check(path, b.files, []*ast.File{file}, nil)
	return b.checked[path], err
}

// declareAPI returns the source of a baseline. It includes the internal and unexported types that the API
// mentions, since callers can use their fields and methods.
func declareAPI(t *testing.T, all map[string]*types.Package) list {
	reachable := map[types.Object]bool{}
	var reach func(o types.Object)
	reach = func(o types.Object) {
		if o == nil || reachable[o] {
			return
		}
		reachable[o] = true
		for _, m := range productName.FindAllStringSubmatch(declareObject(o, nil), -1) {
			reach(all[m[1]].Scope().Lookup(m[2]))
		}
	}
	for _, p := range product(t) {
		public := publicPackage.MatchString(p.PkgPath) && !strings.Contains(p.PkgPath+"/", "/internal/")
		for _, name := range p.Types.Scope().Names() {
			if public && token.IsExported(name) {
				reach(p.Types.Scope().Lookup(name))
			}
		}
	}
	sources := list{}
	for o := range reachable {
		if p := o.Pkg(); sources[p.Path()] == nil {
			sources[p.Path()] = declarePackage(p, reachable)
		}
	}
	return sources
}

func declarePackage(p *types.Package, reachable map[types.Object]bool) []string {
	var imports, body []string
	imported := map[string]*types.Package{}
	qualify := func(other *types.Package) string {
		if other == p {
			return ""
		}
		name := other.Name()
		for imported[name] != nil && imported[name] != other || reachable[p.Scope().Lookup(name)] {
			name += "_"
		}
		imported[name] = other
		imports = append(imports, fmt.Sprintf("import %s %q", name, other.Path()))
		return name
	}
	for _, name := range p.Scope().Names() {
		if o := p.Scope().Lookup(name); reachable[o] {
			body = append(body, declareObject(o, qualify))
		}
	}
	slices.Sort(imports)
	return slices.Concat([]string{"package " + p.Name()}, slices.Compact(imports), body)
}

func declareObject(o types.Object, q types.Qualifier) string {
	switch o := o.(type) {
	case *types.Const:
		head, _, _ := strings.Cut(types.ObjectString(o, q), " untyped ")
		literal := o.Val().ExactString()
		switch kind := o.Type().Underlying().(*types.Basic); {
		case kind.Info()&types.IsFloat != 0:
			literal = "1.0 * " + literal // a fraction, which must not become an integer division
		case kind.Kind() == types.UntypedRune:
			literal = `'\x00' + ` + literal
		}
		return head + " = " + literal
	case *types.Func:
		if o.Signature().TypeParams() != nil {
			return types.ObjectString(o, q) + " {}" // a generic function must have a body
		}
	case *types.TypeName:
		if named, ok := o.Type().(*types.Named); ok {
			return declareType(named, q)
		}
	}
	return types.ObjectString(o, q)
}

func declareType(t *types.Named, q types.Qualifier) string {
	shape := t.Underlying()
	if all, ok := shape.(*types.Struct); ok {
		fields := slices.DeleteFunc(slices.Collect(all.Fields()), func(f *types.Var) bool {
			isAside := strings.HasPrefix(types.Unalias(f.Type()).String(), "etcd-steward/internal/aside.")
			return !f.Exported() && (!f.Embedded() || isAside) // an aside.Value promotes nothing
		})
		// Callers notice the other fields only if they prevent ==.
		if !types.Comparable(all) && types.Comparable(types.NewStruct(fields, nil)) {
			fields = append(fields, types.NewField(0, nil, "_", types.NewSlice(types.Typ[types.Int]), false))
		}
		shape = types.NewStruct(fields, nil)
	}
	var methods []string
	for m := range t.Methods() {
		if m.Exported() {
			methods = append(methods, fmt.Sprintf("\nfunc (%s) %s%s",
				types.TypeString(m.Signature().Recv().Type(), q), m.Name(),
				strings.TrimPrefix(types.TypeString(m.Type(), q), "func")))
		}
	}
	slices.Sort(methods)
	return "type " + types.TypeString(t, q) + " " + types.TypeString(shape, q) + strings.Join(methods, "")
}
