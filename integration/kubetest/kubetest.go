package kubetest

import (
	"bytes"
	"context"
	_ "embed" // for many.yaml
	"errors"
	"fmt"
	"io"
	"iter"
	"maps"
	"slices"
	"strconv"
	"strings"

	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	utilruntime "k8s.io/apimachinery/pkg/util/runtime"
	"k8s.io/apimachinery/pkg/util/yaml"

	"etcd-steward/backup/query"
	"etcd-steward/backup/revision"
	"etcd-steward/restore/kube"
)

// ClusterUID is the UID of the namespace in System.
const ClusterUID = "11111111-1111-4111-8111-111111111111"

// System is the namespace that identifies a cluster.
const System = "apiVersion: v1\nkind: Namespace\nmetadata: {name: kube-system, uid: " + ClusterUID + "}\n"

func valueOf[T any](value T, err error) T {
	utilruntime.Must(err)
	return value
}

// Parse returns the objects of YAML documents.
func Parse(documents string) (all []*unstructured.Unstructured) {
	for d := yaml.NewYAMLToJSONDecoder(strings.NewReader(documents)); ; {
		var u *unstructured.Unstructured
		err := d.Decode(&u)
		if errors.Is(err, io.EOF) {
			return all
		}
		if utilruntime.Must(err); u != nil {
			all = append(all, u)
		}
	}
}

// Key returns the key of an object below the default prefix. The plural of a custom kind is guessed.
func Key(u *unstructured.Unstructured) string {
	plural, _ := meta.UnsafeGuessKindToResource(u.GroupVersionKind())
	return kube.NewReader(kube.Options{}).Key(kube.Ref{
		Group: plural.Group, Resource: plural.Resource, Namespace: u.GetNamespace(), Name: u.GetName(),
	})
}

// Value returns an object as it is stored: protobuf for most built-in kinds, and JSON for all others.
func Value(u *unstructured.Unstructured) []byte {
	u = u.DeepCopy()
	u.SetResourceVersion("")
	m, known := kube.NewMessage(u.GroupVersionKind())
	if !known || u.GetKind() == "CustomResourceDefinition" {
		return valueOf(u.MarshalJSON())
	}
	utilruntime.Must(runtime.DefaultUnstructuredConverter.FromUnstructured(u.Object, m))
	return Envelope(u.GetAPIVersion(), u.GetKind(), valueOf(m.Marshal()))
}

// Envelope returns a protobuf message as it is stored.
func Envelope(apiVersion, kind string, message []byte) []byte {
	e := runtime.Unknown{TypeMeta: runtime.TypeMeta{APIVersion: apiVersion, Kind: kind}, Raw: message}
	return append([]byte("k8s\x00"), valueOf(e.Marshal())...)
}

// A Store is the key space of an etcd, in memory.
type Store struct {
	keys     map[string]revision.KeyValue
	revision int64
}

// New returns a Store with the objects of YAML documents.
func New(documents ...string) *Store {
	s := &Store{keys: map[string]revision.KeyValue{}}
	for _, d := range documents {
		s.Apply(d)
	}
	return s
}

// Apply stores the objects of YAML documents, each at its resourceVersion or else at the next revision.
func (s *Store) Apply(documents string) {
	for _, u := range Parse(documents) {
		if rev, err := strconv.ParseInt(u.GetResourceVersion(), 10, 64); err == nil {
			s.revision = rev - 1
		}
		s.Put(Key(u), Value(u))
	}
}

// Put stores any value at the next revision.
func (s *Store) Put(key string, value []byte) revision.KeyValue {
	s.revision++
	kv, exists := s.keys[key]
	if !exists {
		kv.Key, kv.CreateRevision = []byte(key), s.revision
	}
	kv.Value, kv.ModRevision, kv.Version = value, s.revision, kv.Version+1
	s.keys[key] = kv
	return kv
}

// Delete removes a key.
func (s *Store) Delete(key string) { delete(s.keys, key) }

// Source is a kube.Source. As a real one may, it overwrites each value once the next is requested.
func (s *Store) Source(_ context.Context, r query.Range) iter.Seq2[revision.KeyValue, error] {
	return func(yield func(revision.KeyValue, error) bool) {
		for _, key := range slices.Sorted(maps.Keys(s.keys)) {
			if kv := s.keys[key]; r.Has(kv.Key) {
				if kv.Value = slices.Clone(kv.Value); !yield(kv, nil) {
					return
				}
				clear(kv.Value)
			}
		}
	}
}

// Reader opens the store, which must have at least one built-in object.
func (s *Store) Reader(ctx context.Context) *kube.Reader {
	return valueOf(kube.Open(ctx, s.Source, kube.Options{}))
}

//go:embed many.yaml
var templates string

// Many returns the keys and values of kube-system and of n further objects of realistic sizes: 50% pods, 20%
// events, and 10% each of deployments, config maps and secrets. Another edition, up to 999,999, has the same
// keys and UIDs, and differs in one field of each of the n objects.
func Many(n, edition int) iter.Seq2[string, []byte] {
	return func(yield func(string, []byte) bool) {
		if system := Parse(System)[0]; !yield(Key(system), Value(system)) {
			return
		}
		shares := map[string]int{"Pod": 5, "Event": 2}
		var names, values [][]byte
		for _, u := range Parse(templates) {
			for range max(1, shares[u.GetKind()]) {
				names = append(names, []byte(Key(u)))
				values = append(values, fillNumber(Value(u), "EEEEEE", edition))
			}
		}
		const perNamespace = 1000
		for i := range n {
			numbered := func(all [][]byte) []byte {
				return fillNumber(fillNumber(all[i%len(all)], "NNNNNNNN", i), "SSSSS", i/perNamespace)
			}
			if !yield(string(numbered(names)), numbered(values)) {
				return
			}
		}
	}
}

// fillNumber replaces a placeholder by a number of the same length, which keeps protobuf valid.
func fillNumber(text []byte, placeholder string, n int) []byte {
	return bytes.ReplaceAll(text, []byte(placeholder), fmt.Appendf(nil, "%0*d", len(placeholder), n))
}
