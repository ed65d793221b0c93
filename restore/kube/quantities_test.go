package kube

import (
	"encoding/json"
	"reflect"
	"slices"
	"testing"

	"k8s.io/apimachinery/pkg/api/resource"
)

// withQuantity returns a value of a type for each place at which it can have a quantity.
func withQuantity(t reflect.Type, q resource.Quantity, above ...reflect.Type) (all []reflect.Value) {
	if t == reflect.TypeOf(q) {
		return []reflect.Value{reflect.ValueOf(q)}
	}
	if slices.Contains(above, t) {
		return nil
	}
	wrap := func(of reflect.Type, set func(outer, inner reflect.Value)) {
		for _, inner := range withQuantity(of, q, append(above, t)...) {
			outer := reflect.New(t).Elem()
			set(outer, inner)
			all = append(all, outer)
		}
	}
	switch t.Kind() {
	case reflect.Pointer:
		wrap(t.Elem(), func(o, i reflect.Value) { o.Set(reflect.New(t.Elem())); o.Elem().Set(i) })
	case reflect.Slice:
		wrap(t.Elem(), func(o, i reflect.Value) { o.Set(reflect.Append(o, i)) })
	case reflect.Map:
		wrap(t.Elem(), func(o, i reflect.Value) {
			o.Set(reflect.MakeMap(t))
			o.SetMapIndex(reflect.Zero(t.Key()), i)
		})
	case reflect.Struct:
		for f := range t.Fields() {
			wrap(f.Type, func(o, i reflect.Value) { o.FieldByIndex(f.Index).Set(i) })
		}
	}
	return all
}

// TestEveryQuantity compares the struct tags, on which the bounds rely, with the real encoders.
func TestEveryQuantity(t *testing.T) {
	for text, ok := range map[string]bool{"1e3": true, "1e3000": false} {
		places := 0
		for kind, of := range scheme().AllKnownTypes() {
			for _, v := range withQuantity(reflect.PointerTo(of), resource.MustParse(text)) {
				places++
				m := v.Interface().(Message)
				message, _ := m.Marshal()
				document, _ := json.Marshal(m)
				a, b := checkProtobufBounds(message, m), checkJSONBounds(document, m)
				if (a == nil) != ok || (b == nil) != ok {
					t.Errorf("%s %s: protobuf: %v; JSON: %v", kind, document, a, b)
				}
			}
		}
		if places < 100 {
			t.Errorf("only %d places", places)
		}
	}
}
