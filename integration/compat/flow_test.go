package compat

import (
	"go/ast"
	"go/types"
	"strings"
	"testing"

	"golang.org/x/tools/go/packages"
	"golang.org/x/tools/go/types/typeutil"
)

// A value is an expression of the product.
type value struct {
	pkg      *packages.Package
	function string // that contains it, as in "cmd/steward.answer"
	expr     ast.Expr
}

func (v value) with(e ast.Expr) value { return value{v.pkg, v.function, ast.Unparen(e)} }

// valueType returns the type of the value, or of the first result of a call.
func (v value) valueType() types.Type {
	t := v.pkg.TypesInfo.TypeOf(v.expr)
	if results, ok := t.(*types.Tuple); ok {
		return results.At(0).Type()
	}
	return t
}

// object returns the variable, field or function that the value names or calls, or nil.
func (v value) object() types.Object {
	switch e := v.expr.(type) {
	case *ast.SelectorExpr:
		return v.with(e.Sel).object()
	case *ast.CallExpr:
		return v.with(e.Fun).object()
	case *ast.Ident:
		switch o := v.pkg.TypesInfo.ObjectOf(e).(type) {
		case *types.Var:
			return o.Origin()
		case *types.Func:
			return o.Origin()
		}
	}
	return nil
}

// A flow traces values of type any back to their concrete types. Most documents reach the JSON encoder as
// such a value, through helpers like object.Seal.
type flow struct {
	// encoded has the arguments of all calls that encode JSON.
	encoded []value
	// sources has the values that are assigned or passed to a variable, or returned by a function.
	sources map[types.Object][]value
	// typeArgs has the types that stand for the type parameters of functions and methods.
	typeArgs map[*types.TypeParam][]types.Type
}

func newFlow(t *testing.T) *flow {
	f := &flow{sources: map[types.Object][]value{}, typeArgs: map[*types.TypeParam][]types.Type{}}
	var at value
	for p, n := range productNodes(t) {
		switch n := n.(type) {
		case *ast.File:
			at = value{pkg: p, function: strings.TrimPrefix(p.PkgPath, module) + ".init"}
		case *ast.FuncDecl:
			at.function = strings.TrimPrefix(p.PkgPath, module) + "." + n.Name.Name
			f.addSources(p.TypesInfo.Defs[n.Name], returnedValues(at, n)...)
		case *ast.AssignStmt:
			for i, e := range n.Rhs {
				f.addSources(at.with(n.Lhs[i]).object(), at.with(e))
			}
		case *ast.ValueSpec:
			for i, e := range n.Values {
				f.addSources(p.TypesInfo.Defs[n.Names[i]], at.with(e))
			}
		case *ast.CompositeLit:
			fields, isStruct := withoutPointer(p.TypesInfo.TypeOf(n)).Underlying().(*types.Struct)
			for i := 0; isStruct && i < len(n.Elts); i++ {
				if pair, keyed := n.Elts[i].(*ast.KeyValueExpr); keyed {
					f.addSources(at.with(pair.Key).object(), at.with(pair.Value))
				} else {
					f.addSources(fields.Field(i).Origin(), at.with(n.Elts[i]))
				}
			}
		case *ast.CallExpr:
			f.addCall(at, n)
		case *ast.Ident:
			if instance, ok := p.TypesInfo.Instances[n]; ok {
				f.addInstance(p.TypesInfo.Uses[n].Type(), instance.TypeArgs)
			}
		}
	}
	return f
}

func (f *flow) addSources(o types.Object, values ...value) {
	if o != nil {
		f.sources[o] = append(f.sources[o], values...)
	}
}

func (f *flow) addCall(at value, call *ast.CallExpr) {
	callee := typeutil.StaticCallee(at.pkg.TypesInfo, call)
	if callee == nil {
		return
	}
	switch callee.FullName() {
	case "encoding/json.Marshal", "encoding/json.MarshalIndent", "(*encoding/json.Encoder).Encode":
		f.encoded = append(f.encoded, at.with(call.Args[0]))
	}
	params := callee.Origin().Signature().Params()
	for i := range min(params.Len(), len(call.Args)) {
		f.addSources(params.At(i), at.with(call.Args[i]))
	}
}

func (f *flow) addInstance(generic types.Type, args *types.TypeList) {
	bind := func(params *types.TypeParamList) {
		for i := range params.Len() {
			if _, isParam := args.At(i).(*types.TypeParam); !isParam {
				f.typeArgs[params.At(i)] = append(f.typeArgs[params.At(i)], args.At(i))
			}
		}
	}
	switch generic := generic.(type) {
	case *types.Signature:
		bind(generic.TypeParams())
	case *types.Named:
		for m := range generic.Methods() {
			bind(m.Signature().RecvTypeParams())
		}
	}
}

// concreteValues replaces interfaces and functions by the values that they can hold or return. A value
// without a known source stays.
func (f *flow) concreteValues(seen map[types.Object]bool, values ...value) (out []value) {
	for _, v := range values {
		_, isFunc := v.valueType().(*types.Signature)
		literal, isLiteral := v.expr.(*ast.FuncLit)
		switch o := v.object(); {
		case v.pkg.TypesInfo.Types[v.expr].IsNil():
		case isLiteral:
			out = append(out, f.concreteValues(seen, returnedValues(v, literal)...)...)
		case !isFunc && !types.IsInterface(v.valueType()), f.sources[o] == nil:
			out = append(out, v)
		case !seen[o]:
			seen[o] = true
			out = append(out, f.concreteValues(seen, f.sources[o]...)...)
		}
	}
	return out
}

// returnedValues returns the first result of each return statement of a function.
func returnedValues(at value, function ast.Node) (out []value) {
	ast.Inspect(function, func(n ast.Node) bool {
		if r, ok := n.(*ast.ReturnStmt); ok && len(r.Results) > 0 {
			out = append(out, at.with(r.Results[0]))
		}
		_, nested := n.(*ast.FuncLit)
		return !nested || n == function
	})
	return out
}

func calleeName(p *packages.Package, call *ast.CallExpr) string {
	if callee := typeutil.StaticCallee(p.TypesInfo, call); callee != nil {
		return callee.FullName()
	}
	return ""
}

func withoutPointer(t types.Type) types.Type {
	if p, ok := types.Unalias(t).(*types.Pointer); ok {
		return withoutPointer(p.Elem())
	}
	return types.Unalias(t)
}
