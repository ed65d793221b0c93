package kube

import (
	_ "embed"
	"encoding/json"
	"errors"
	"maps"
	"strconv"
	"strings"
	"sync"

	"google.golang.org/protobuf/encoding/protowire"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"etcd-steward/backup/revision"
)

// alphaTable describes the alpha messages of Kubernetes 1.27 to 1.36 that no later version can decode. Most
// are gone from k8s.io/api. Below an apiVersion, a row has a message and its fields as NUMBER:NAME:TYPE. A
// field without a name is inlined. Before a type, [] is a list, {} a map, and ? omits the zero value. No
// message contains itself.
//
//go:embed alpha.txt
var alphaTable string

type alphaField struct{ name, form, of string }

type alphaMessage map[protowire.Number]alphaField

var alphaMessages = sync.OnceValue(func() map[schema.GroupVersionKind]alphaMessage {
	all, apiVersion := map[schema.GroupVersionKind]alphaMessage{}, ""
	for line := range strings.Lines(alphaTable) {
		words := strings.Fields(line)
		if line[0] != '\t' {
			apiVersion = words[0]
			continue
		}
		m := alphaMessage{}
		for _, word := range words[1:] {
			parts := strings.Split(word, ":")
			number, _ := strconv.ParseInt(parts[0], 10, 32)
			of := strings.TrimLeft(parts[2], "[]{}?")
			m[protowire.Number(number)] = alphaField{parts[1], strings.TrimSuffix(parts[2], of), of}
		}
		all[schema.FromAPIVersionAndKind(apiVersion, words[0])] = m
	}
	return all
})

// stableMessage returns an empty value of a type that alpha messages share with stable ones; nil for others.
func stableMessage(name string) boundedMessage {
	switch name {
	case "ObjectMeta":
		return &metav1.ObjectMeta{}
	case "Condition":
		return &metav1.Condition{}
	case "Time":
		return &metav1.Time{}
	case "MicroTime":
		return &metav1.MicroTime{}
	case "NodeSelector":
		return &corev1.NodeSelector{}
	case "Quantity":
		return &resource.Quantity{}
	case "RawExtension":
		return &runtime.RawExtension{}
	}
	return nil
}

// IsAlpha reports whether a kind is decoded by AlphaJSON, and not by a Go type.
func IsAlpha(kind schema.GroupVersionKind) bool { return alphaMessages()[kind][1].of == "ObjectMeta" }

// ErrUnknownField is returned for an alpha object of a later release, whose other fields may differ too.
var ErrUnknownField = errors.New("unknown field")

// AlphaJSON converts a protobuf message to JSON.
func AlphaJSON(kind schema.GroupVersionKind, message []byte) ([]byte, error) {
	fields, err := decodeFields(kind.GroupVersion(), alphaMessages()[kind], message)
	if err != nil {
		return nil, err
	}
	fields["apiVersion"], fields["kind"] = kind.ToAPIVersionAndKind()
	return json.Marshal(fields)
}

func decodeFields(in schema.GroupVersion, m alphaMessage, message []byte) (map[string]any, error) {
	fields := map[string]any{}
	return fields, revision.EachField(message, func(n protowire.Number, number uint64, data []byte) error {
		f, known := m[n]
		switch zero := number == 0 && len(data) == 0; {
		case zero && (!known || f.form == "?"):
			return nil
		case !known:
			return ErrUnknownField
		case f.form == "{}":
			entry, err := decodeFields(in, alphaMessage{1: {"key", "", "string"}, 2: {"value", "", f.of}}, data)
			key, _ := entry["key"].(string)
			schemaChild(fields, f.name)[key] = entry["value"]
			return err
		}
		value, err := decodeValue(in.WithKind(f.of), number, data)
		switch {
		case f.form == "[]":
			list, _ := fields[f.name].([]any)
			fields[f.name] = append(list, value)
		case f.name == "":
			inlined, _ := value.(map[string]any)
			maps.Copy(fields, inlined)
		default:
			fields[f.name] = value
		}
		return err
	})
}

func decodeValue(of schema.GroupVersionKind, number uint64, data []byte) (any, error) {
	switch of.Kind {
	case "string":
		return string(data), nil
	case "int":
		return int64(number), nil
	case "bool":
		return number != 0, nil
	}
	stable := stableMessage(of.Kind)
	if stable == nil {
		return decodeFields(of.GroupVersion(), alphaMessages()[of], data)
	}
	if err := checkProtobufBounds(data, stable); err != nil {
		return nil, err
	}
	return stable, stable.Unmarshal(data)
}
