package kube

import (
	"maps"
	"reflect"
	"strconv"
	"strings"
	"sync"

	"google.golang.org/protobuf/encoding/protowire"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
)

// A shape has those fields of a Go type that lead to a quantity or to embedded JSON. It is nil without any.
// A list has the shape of its items.
type shape struct {
	byNumber    numbered           // in protobuf
	checkText   func([]byte) error // of a string in protobuf
	byName      map[string]*shape  // in JSON
	values      *shape             // of a map in JSON
	hasQuantity bool
}

type numbered map[protowire.Number]*shape

var (
	quantity = &shape{byNumber: numbered{1: {checkText: checkQuantity}}, hasQuantity: true}
	embedded = &shape{byNumber: numbered{1: {checkText: checkNesting}}}

	shapesMu sync.Mutex
	shapes   = map[reflect.Type]*shape{
		reflect.TypeFor[resource.Quantity]():    quantity,
		reflect.TypeFor[metav1.FieldsV1]():      embedded,
		reflect.TypeFor[runtime.RawExtension](): embedded,
	}
)

func shapeOf(o boundedMessage) *shape {
	shapesMu.Lock()
	defer shapesMu.Unlock()
	return shapeOfType(reflect.TypeOf(o))
}

func shapeOfType(t reflect.Type) *shape {
	s, known := shapes[t]
	if known {
		return s
	}
	shapes[t] = nil // ends the recursion in the schemas of CRDs, which have no quantities
	switch t.Kind() {
	case reflect.Pointer, reflect.Slice:
		s = shapeOfType(t.Elem())
	case reflect.Map:
		if v := shapeOfType(t.Elem()); v != nil { // each entry is a message of key and value
			s = &shape{byNumber: numbered{1: nil, 2: v}, values: v, hasQuantity: v.hasQuantity}
		}
	case reflect.Struct:
		s = shapeOfStruct(t)
	}
	shapes[t] = s
	return s
}

func shapeOfStruct(t reflect.Type) *shape {
	s := &shape{byNumber: numbered{}, byName: map[string]*shape{}}
	for f := range t.Fields() {
		inner := shapeOfType(f.Type)
		tag := strings.Split(f.Tag.Get("protobuf"), ",") // bytes,2,opt,name=spec
		if inner == nil || len(tag) < 2 {
			continue
		}
		number, _ := strconv.ParseInt(tag[1], 10, 32)
		s.byNumber[protowire.Number(number)] = inner
		s.hasQuantity = s.hasQuantity || inner.hasQuantity
		if name, _, _ := strings.Cut(f.Tag.Get("json"), ","); name != "" {
			s.byName[name] = inner
		} else {
			maps.Copy(s.byName, inner.byName)
		}
	}
	if len(s.byNumber) == 0 {
		return nil
	}
	return s
}
