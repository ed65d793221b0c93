package kube

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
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

const (
	// Kubernetes computes all digits of a quantity such as 1e-2000000000.
	maxQuantity, maxExponentDigits = 256, 3
	// Each printed value is indented by its depth, so maxDepthSum bounds the output.
	maxDepth, maxDepthSum = 256, 10_000_000
)

var errInvalid = errors.New("truncated or invalid fields")

// A boundedMessage is a value of a built-in type, or a part of one.
type boundedMessage interface{ Unmarshal(data []byte) error }

// checkProtobufBounds checks a message that is about to be decoded into a built-in type.
func checkProtobufBounds(message []byte, into boundedMessage) error {
	return shapeOf(into).checkMessage(message)
}

// checkJSONBounds checks a document that is about to be decoded. into is nil for a custom resource.
func checkJSONBounds(text []byte, into boundedMessage) error {
	if err := checkNesting(text); err != nil || into == nil {
		return err
	}
	if s := shapeOf(into); s != nil && s.hasQuantity {
		return s.checkValue(json.NewDecoder(bytes.NewReader(text)))
	}
	return nil
}

func checkQuantity(text []byte) error {
	digits := 0
	if at := bytes.IndexAny(text, "eE"); at >= 0 {
		digits = len(bytes.Trim(text[at+1:], `+-" `))
	}
	if len(text) > maxQuantity || digits > maxExponentDigits {
		return fmt.Errorf("a quantity has more than %d characters, or more than %d digits in its exponent",
			maxQuantity, maxExponentDigits)
	}
	return nil
}

func checkNesting(text []byte) error {
	depth, sum := 0, 0
	for i := 0; i < len(text); i++ {
		switch text[i] {
		case '"':
			for i++; i < len(text) && text[i] != '"'; i++ {
				if text[i] == '\\' {
					i++
				}
			}
		case '}', ']':
			depth--
		case ',':
			sum += depth
		case '{', '[':
			if depth++; depth > maxDepth {
				return fmt.Errorf("fields are nested more than %d levels deep", maxDepth)
			}
			sum += depth
		}
	}
	if sum > maxDepthSum {
		return fmt.Errorf("the depths of its nested fields add up to more than %d", maxDepthSum)
	}
	return nil
}

func (s *shape) checkMessage(message []byte) error {
	if s == nil {
		return nil
	}
	if s.checkText != nil {
		return s.checkText(message)
	}
	for len(message) > 0 {
		number, kind, n := protowire.ConsumeField(message)
		inner, known := s.byNumber[number]
		if n < 0 || known && kind != protowire.BytesType { // the decoders of maps ignore the wire type
			return errInvalid
		}
		if known {
			_, _, tag := protowire.ConsumeTag(message)
			data, _ := protowire.ConsumeBytes(message[tag:])
			if err := inner.checkMessage(data); err != nil {
				return err
			}
		}
		message = message[n:]
	}
	return nil
}

// checkValue reads the next value by tokens. A map would hide the first of two fields with one name.
func (s *shape) checkValue(d *json.Decoder) error {
	if s == nil || !s.hasQuantity || s == quantity {
		var text json.RawMessage
		if d.Decode(&text) != nil {
			return errInvalid
		}
		if s == quantity {
			return checkQuantity(text)
		}
		return nil
	}
	open, err := d.Token()
	if err != nil {
		return errInvalid
	}
	if _, nested := open.(json.Delim); !nested {
		return nil
	}
	for d.More() {
		inner := s
		if open == json.Delim('{') {
			key, err := d.Token()
			if err != nil {
				return errInvalid
			}
			name, _ := key.(string)
			inner = cmp.Or(s.values, s.byName[name])
		}
		if err := inner.checkValue(d); err != nil {
			return err
		}
	}
	if _, err := d.Token(); err != nil {
		return errInvalid
	}
	return nil
}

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
