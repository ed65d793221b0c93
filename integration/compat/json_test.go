package compat

import (
	"cmp"
	"go/ast"
	"go/types"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// These match the functions that call the JSON encoder for another purpose than storing a document. Every
// other call counts as storing one, so that a new document cannot be forgotten.
var (
	// printers write JSON for other programs.
	printers = anyOf(
		`^cmd/(steward\b.*|internal/session)\.(?i:encodeAnswer|add|begin|end|objectWriter)$`,
		`^cmd/stewardd\.printVersion$`,
		`^cmd/internal/daemon\.statusJSON$`, `^cmd/internal/operation/reconcile\.(Round|Result)$`,
	)
	transients = anyOf(
		// Messages between a process and its child, which is the same program.
		`^cmd/stewardd\.bootCommand$`, `^restore/drill\.Serve$`, `^cmd/internal/daemon/notify\.(Send|Child)$`,
		`^membership/pki/certfile\.loadAsUser$`, `^cmd/internal/recovery/remote\.`,
		// Formats that etcd, Kubernetes and Teams define.
		`^cmd/internal/daemon/notify\.sendTeams$`,
		`^backup/dbfile\.UpdateMembers$`,
		`^restore/datadir\.`, `^internal/host/conf\.`, `^restore/kube(/(apply|diff|history|rehearse))?\.`,
	)
)

func anyOf(patterns ...string) *regexp.Regexp { return regexp.MustCompile(strings.Join(patterns, "|")) }

// TestJSON guards the fields of the programs' output, and notices every change of a stored document.
func TestJSON(t *testing.T) {
	t.Parallel()
	f := newFlow(t)
	printed, stored := list{}, list{}
	for _, encoded := range f.encoded {
		s := schema{flow: f, tag: "json", into: stored, exact: true}
		if printers.MatchString(encoded.function) {
			s.into, s.exact = printed, false
		} else if transients.MatchString(encoded.function) {
			continue
		}
		for _, v := range f.concreteValues(map[types.Object]bool{}, encoded) {
			s.section = cmp.Or(productTypeName(v.valueType()), v.function+"()")
			s.addValues("", "", v)
		}
	}
	for p, n := range productNodes(t) { // a stream writes the name of its list without the encoder
		call, ok := n.(*ast.CallExpr)
		if ok && len(call.Args) > 2 && strings.HasSuffix(strings.ToLower(calleeName(p, call)), ".newstream") {
			if name := constantString(p, call.Args[2]); name != "" {
				printed.add("streamed lists", "."+name+" array")
			}
		}
	}
	t.Run("output", func(t *testing.T) {
		released := releasedList(t, "output", printed)
		report(t, removals(released, undoRenames(released, printed)))
	})
	t.Run("stored", func(t *testing.T) {
		released := releasedList(t, "stored", stored)
		report(t, differences(released, undoRenames(released, stored)))
	})
}

// productTypeName returns the name of a type of this module, or "".
func productTypeName(t types.Type) string {
	if name, ok := strings.CutPrefix(withoutPointer(t).String(), module); ok {
		return name
	}
	return ""
}

// optional ends the line of an output field that can be absent.
const optional = " optional"

// A schema lists the fields of a document as lines with a path and a type, as in ".members[].id string".
type schema struct {
	flow    *flow
	tag     string // the key of the struct tags
	into    list
	section string
	// exact adds the details that decide the bytes of a document: sizes of numbers, pointers, tag options.
	exact bool
	// parents are the enclosing types, at which a recursive type ends.
	parents []types.Type
}

func (s schema) addLine(path, kind string) { s.into.add(s.section, cmp.Or(path, ".")+" "+kind) }

// addValues is like addType, but also knows the keys of map literals and the content of interfaces.
func (s schema) addValues(path, options string, values ...value) {
	for _, v := range s.flow.concreteValues(map[types.Object]bool{}, values...) {
		literal, isLiteral := v.expr.(*ast.CompositeLit)
		if _, isMap := v.valueType().Underlying().(*types.Map); !isMap || !isLiteral {
			s.addType(path, options, v.valueType())
			continue
		}
		s.addLine(path, "object"+options)
		for _, e := range literal.Elts {
			pair := e.(*ast.KeyValueExpr)
			s.addValues(path+"."+cmp.Or(constantString(v.pkg, pair.Key), "*"), "", v.with(pair.Value))
		}
	}
}

func (s schema) addType(path, options string, t types.Type) {
	if _, isPointer := t.(*types.Pointer); isPointer && s.exact && path != "" {
		options = " nullable" + options
	}
	t = withoutPointer(t)
	if param, ok := t.(*types.TypeParam); ok {
		for _, arg := range s.flow.typeArgs[param] {
			own := s // one section for all would hide a new field that another of them has
			own.section = cmp.Or(productTypeName(arg), s.section)
			own.addType("", "", arg)
		}
	}
	if kind := s.leafKind(t); kind != "" {
		s.addLine(path, kind+options)
		return
	}
	s.parents = append(slices.Clip(s.parents), t)
	switch u := t.Underlying().(type) {
	case *types.Struct:
		s.addLine(path, "object"+options)
		s.addFields(path, u)
	case *types.Map:
		s.addLine(path, "object"+options)
		s.addType(path+".*", "", u.Elem())
	case interface{ Elem() types.Type }:
		s.addLine(path, "array"+options)
		s.addType(cmp.Or(path, ".")+"[]", "", u.Elem())
	default:
		s.addLine(path, "any"+options)
	}
}

// leafKind returns the name of a type whose parts are not listed, or "".
func (s schema) leafKind(t types.Type) string {
	methods := types.NewMethodSet(types.NewPointer(t))
	basic, isBasic := t.Underlying().(*types.Basic)
	switch {
	case slices.Contains(s.parents, t):
		return "recursive"
	case t.String() == "encoding/json/jsontext.Value": // the lists have the name of its alias
		return "encoding/json.RawMessage"
	case methods.Lookup(nil, "MarshalJSON") != nil, t.String() == "time.Duration":
		return t.String()
	case methods.Lookup(nil, "MarshalText") != nil:
		return "string"
	case t.Underlying().String() == "[]byte":
		return "base64"
	case !isBasic:
		return ""
	case s.tag == "yaml" && basic.Kind() != types.String && productTypeName(t) != "":
		return strings.ToLower(t.(*types.Named).Obj().Name()) // durations and sizes have their own syntax
	case basic.Info()&types.IsInteger != 0 && !s.exact:
		return "integer"
	}
	return basic.Name()
}

func (s schema) addFields(path string, fields *types.Struct) {
	for i := range fields.NumFields() {
		field := fields.Field(i)
		name, options, _ := strings.Cut(reflect.StructTag(fields.Tag(i)).Get(s.tag), ",")
		options = strings.TrimRight(" "+options, " ")
		if !s.exact && (options == " omitempty" || options == " omitzero") {
			options = optional
		}
		inner, isStruct := withoutPointer(field.Type()).Underlying().(*types.Struct)
		switch at := path + "." + cmp.Or(name, field.Name()); {
		case field.Embedded() && name == "" && isStruct:
			s.addFields(path, inner)
		case name == "-", !field.Exported() && !field.Embedded():
		case types.IsInterface(field.Type()) && s.flow != nil && s.flow.sources[field.Origin()] != nil:
			s.addValues(at, options, s.flow.sources[field.Origin()]...)
		default:
			s.addType(at, options, field.Type())
		}
	}
}
