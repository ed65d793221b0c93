package kube

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"path"
	"slices"
	"strings"
	"sync"

	apiextensionsv1 "k8s.io/apiextensions-api/pkg/apis/apiextensions/v1"

	"etcd-steward/backup/query"
	"etcd-steward/backup/revision"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
)

// DefaultPrefix is the default of kube-apiserver's --etcd-prefix.
const DefaultPrefix = "/registry"

// maxTypes bounds the types that a Reader remembers. The objects of further ones are still listed.
const maxTypes = 20_000

// A Source returns the keys of a range in order. A KeyValue is valid until the next one.
type Source func(ctx context.Context, r query.Range) iter.Seq2[revision.KeyValue, error]

// A Decrypter opens values that are encrypted at rest. It returns kit.ErrNoKey if it has no key of the name
// that the value asks for.
type Decrypter interface {
	Open(key, value []byte) ([]byte, error)
}

// Options configure a Reader.
type Options struct {
	// Prefix is the API server's --etcd-prefix. If it is empty, Open detects it.
	Prefix string
	// Keys may be nil.
	Keys Decrypter
}

// A Reader turns keys into objects. It is safe for concurrent use if its Source and its Decrypter are.
type Reader struct {
	source  Source
	keys    Decrypter
	prefix  string // ends with a slash
	cluster string

	mu     sync.RWMutex
	types  []*storedType // built-in ones first
	byPath map[string]*storedType
	byName map[Ref]*storedType
}

// NewReader returns a Reader without a Source, for keys that come from elsewhere. It knows the built-in
// types, and learns others from the objects that it sees.
func NewReader(o Options) *Reader {
	r := &Reader{
		keys: o.Keys, byPath: map[string]*storedType{}, byName: map[Ref]*storedType{},
		prefix: strings.TrimSuffix(path.Join("/", cmp.Or(o.Prefix, DefaultPrefix)), "/") + "/",
	}
	for _, t := range builtinTypes() {
		r.addType(t)
	}
	return r
}

// addType remembers a type, unless its path or its name is taken.
func (r *Reader) addType(t *storedType) {
	r.mu.Lock()
	defer r.mu.Unlock()
	name := t.Ref("", "")
	if len(r.types) < maxTypes && r.byPath[t.path] == nil && r.byName[name] == nil {
		r.types, r.byPath[t.path], r.byName[name] = append(r.types, t), t, t
	}
}

// Learn adds types that are known from elsewhere, such as another restore point. Call Discover first: only
// its objects tell where a type of another release of Kubernetes is stored.
func (r *Reader) Learn(types ...Type) {
	for _, t := range types {
		r.addType(&storedType{Type: t, path: r.typeNamed(t.Ref("", "")).path})
	}
}

// Define adds the type of a key from the change log and, if the key holds a CRD, the type that it defines.
func (r *Reader) Define(kv revision.KeyValue) {
	if o, ok := r.Object(kv); ok && o.of.path == crdPath {
		if t := definedType(o); t != nil {
			r.addType(t)
		}
	}
}

// Prefix returns the API server's --etcd-prefix, such as "/registry".
func (r *Reader) Prefix() string { return path.Clean(r.prefix) }

// ClusterUID returns the UID of the namespace kube-system; "" if that is missing or unreadable.
func (r *Reader) ClusterUID() string { return r.cluster }

// TypeOf returns the type of an object. Kind and Version are empty if the type is unknown.
func (r *Reader) TypeOf(ref Ref) Type { return r.typeNamed(ref).Type }

func (r *Reader) typeNamed(ref Ref) *storedType {
	r.mu.RLock()
	defer r.mu.RUnlock()
	if t := r.byName[Ref{Group: ref.Group, Resource: ref.Resource}]; t != nil {
		return t
	}
	if strings.Contains(ref.Group, ".") {
		return unknownType(ref.Group+"/"+ref.Resource, ref.Namespace != "")
	}
	t := unknownType(ref.Resource, ref.Namespace != "")
	t.Group = ref.Group
	return t
}

// unknownType returns what a path alone tells about a type.
func unknownType(dir string, namespaced bool) *storedType {
	t := &storedType{path: dir, Type: Type{Resource: dir, Namespaced: namespaced}}
	if group, resource, ok := strings.Cut(dir, "/"); ok {
		t.Group, t.Resource, t.Custom = group, resource, true
	}
	return t
}

// Key returns the etcd key of an object. Without a name, it returns the prefix of such keys.
func (r *Reader) Key(ref Ref) string {
	key := r.prefix + r.typeNamed(ref).path + "/"
	if ref.Namespace != "" {
		key += ref.Namespace + "/"
	}
	return key + ref.Name
}

// splitKey divides a key without its prefix. The name is empty if the key cannot be that of an object.
func splitKey(key string) (dir, namespace, name string) {
	dir, name, _ = strings.Cut(key, "/")
	if dir == "" || strings.Contains(key, "//") {
		return "", "", ""
	}
	// The group of a custom resource always has a dot.
	if second, rest, _ := strings.Cut(name, "/"); strings.Contains(dir, ".") ||
		dir == "services" && (second == "specs" || second == "endpoints") {
		dir, name = dir+"/"+second, rest
	}
	if first, rest, ok := strings.Cut(name, "/"); ok {
		namespace, name = first, rest
	}
	return dir, namespace, name
}

// Object returns the object of a key, which is valid as long as kv is. It reports false for a key that no
// API server with this prefix writes. The value may be missing, as that of a deletion is.
func (r *Reader) Object(kv revision.KeyValue) (*Object, bool) {
	key := string(kv.Key)
	rest, ok := strings.CutPrefix(key, r.prefix)
	dir, namespace, name := splitKey(rest)
	if !ok || name == "" {
		return nil, false
	}
	o := &Object{
		Key: key, Revision: kv.ModRevision, Created: kv.CreateRevision, Lease: kv.Lease, Size: len(kv.Value),
		stored: kv.Value, keys: r.keys,
	}
	r.mu.RLock()
	t := r.byPath[dir]
	r.mu.RUnlock()
	if t == nil {
		t = unknownType(dir, namespace != "")
		o.Ref, o.of = t.Ref(namespace, name), t
		if t = r.learnType(o); t == nil {
			return nil, false
		}
	}
	o.Ref, o.of = t.Ref(namespace, name), t
	return o, true
}

// learnType completes an unknown type from one of its objects. It returns nil if a type of that name is
// stored elsewhere: two keys must never have the same Ref.
func (r *Reader) learnType(o *Object) *storedType {
	t := *o.of
	if meta, err := o.Meta(); err == nil {
		kind := meta.GroupVersionKind()
		t.Group, t.Version, t.Kind = cmp.Or(t.Group, kind.Group), kind.Version, kind.Kind
		r.addType(&t)
	}
	if r.typeNamed(t.Ref("", "")).path != t.path {
		return nil
	}
	return &t
}

// Range returns the keys that can be those of a query's objects. Without types, that includes the Namespace.
func (r *Reader) Range(q Query) query.Range {
	span, inNamespace := query.Prefix(r.prefix), []byte("/"+q.Namespace+"/")
	var ofTypes []query.Range
	for i, t := range q.Types {
		ref := t.Ref("", "")
		if t.Namespaced {
			ref.Namespace = q.Namespace
		}
		one := query.Prefix(r.Key(ref))
		if q.Name != "" && t.Namespaced == (ref.Namespace != "") {
			key := r.Key(ref) + q.Name
			one = query.Range{Key: []byte(key), End: []byte(key + "\x00")}
		}
		if i == 0 || bytes.Compare(one.Key, span.Key) < 0 {
			span.Key = one.Key
		}
		if i == 0 || bytes.Compare(one.End, span.End) > 0 {
			span.End = one.End
		}
		ofTypes = append(ofTypes, one)
	}
	itself, name := r.Key(Ref{Resource: "namespaces", Name: q.Namespace}), []byte(q.Name)
	span.Only = func(key []byte) bool {
		switch {
		case !bytes.HasSuffix(key, name):
			return false
		case len(ofTypes) > 0:
			return slices.ContainsFunc(ofTypes, func(one query.Range) bool { return one.Has(key) })
		}
		return q.Namespace == "" || bytes.Contains(key, inNamespace) || string(key) == itself
	}
	return span
}

// Keys returns the keys of a range from the Source, whether they are objects or not.
func (r *Reader) Keys(ctx context.Context, span query.Range) iter.Seq2[revision.KeyValue, error] {
	return func(yield func(revision.KeyValue, error) bool) {
		if r.source == nil {
			yield(revision.KeyValue{}, errors.New("list objects: the reader has no source"))
			return
		}
		for kv, err := range r.source(ctx, span) {
			if err = cmp.Or(err, ctx.Err()); !yield(kv, err) || err != nil {
				return
			}
		}
	}
}

// Objects returns the objects of a query in the order of their keys. An Object is valid until the next one.
// Errors are those of the Source, and end the iteration. Each call is a pass over the Source.
func (r *Reader) Objects(ctx context.Context, q Query) iter.Seq2[*Object, error] {
	return func(yield func(*Object, error) bool) {
		for kv, err := range r.Keys(ctx, r.Range(q)) {
			if err != nil {
				yield(nil, err)
				return
			}
			if o, ok := r.Object(kv); ok && q.Matches(o) && !yield(o, nil) {
				return
			}
		}
	}
}

// ErrNotKubernetes is returned if no API server has written to an etcd, or not with the requested prefix.
var ErrNotKubernetes = errors.New("no Kubernetes objects found")

// maxPrefixes bounds the prefixes that are detected.
const maxPrefixes = 8

// Open returns a Reader of a Source, with the types of its CRDs. Without a prefix in the options it uses the
// default one if that has objects, and otherwise the only one that has.
func Open(ctx context.Context, source Source, o Options) (*Reader, error) {
	r := NewReader(o)
	r.source = source
	found, err := r.readCluster(ctx)
	if err == nil && !found {
		if err = r.choosePrefix(ctx, o.Prefix != ""); err == nil {
			_, err = r.readCluster(ctx)
		}
	}
	if err != nil {
		return nil, err
	}
	for crd, err := range r.Objects(ctx, Query{Types: []Type{Builtin("customresourcedefinitions")}}) {
		if err != nil {
			return nil, err
		}
		if t := definedType(crd); t != nil {
			r.addType(t)
		}
	}
	return r, nil
}

// readCluster reads the namespace kube-system, and reports whether it exists.
func (r *Reader) readCluster(ctx context.Context) (found bool, _ error) {
	for o, err := range r.Objects(ctx, Query{Types: []Type{Builtin("namespaces")}, Name: "kube-system"}) {
		if err != nil {
			return false, err
		}
		found = true
		if meta, err := o.Meta(); err == nil {
			r.cluster = string(meta.UID)
		}
	}
	return found, nil
}

// ResemblesObject reports whether an API server can have written a value, without decoding it.
func ResemblesObject(value []byte) bool {
	return bytes.HasPrefix(value, []byte("k8s")) || bytes.Contains(value, []byte(`"apiVersion"`))
}

// choosePrefix searches all keys for objects. An etcd that holds only events has no namespaces.
func (r *Reader) choosePrefix(ctx context.Context, fixed bool) error {
	var found []string
	for kv, err := range r.Keys(ctx, query.Prefix("")) {
		if err != nil {
			return err
		}
		if !ResemblesObject(kv.Value) {
			continue
		}
		switch prefix := r.prefixOf(string(kv.Key)); {
		case prefix == r.prefix, r.prefix == openShiftOwn && bytes.HasPrefix(kv.Key, []byte(openShiftOwn)):
			return nil
		case prefix != "" && len(found) < maxPrefixes && !slices.Contains(found, prefix):
			found = append(found, prefix)
		}
	}
	// A custom resource with the name of a built-in one looks like a prefix within the real prefix.
	slices.Sort(found)
	var names []string
	outer := ""
	for _, prefix := range found {
		if outer == "" || !strings.HasPrefix(prefix, outer) {
			outer, names = prefix, append(names, term.ShellWord(printable(path.Clean(prefix))))
		}
	}
	switch {
	case len(names) == 0:
		return fail.New(fail.Failed, fmt.Errorf("%w: no API server has written to this etcd",
			ErrNotKubernetes), hint.F("list its keys with `{steward keys get --prefix --keys-only}`"))
	case fixed:
		return fail.New(fail.Usage, fmt.Errorf("%w below %s, only below %s", ErrNotKubernetes,
			printable(r.Prefix()), strings.Join(names, ", ")), "pass --etcd-prefix "+names[0])
	case len(names) > 1:
		return fail.New(fail.Usage, fmt.Errorf("several Kubernetes clusters share this etcd: %s",
			strings.Join(names, ", ")), "choose one, as in --etcd-prefix "+names[0])
	}
	r.prefix = outer
	return nil
}

// prefixOf returns the shortest prefix with which a key is that of a built-in object; "" if none.
func (r *Reader) prefixOf(key string) string {
	const deepest = 4 // as in /services/specs/NAMESPACE/NAME
	prefix, end := "", len(key)
	for range deepest {
		if end = strings.LastIndexByte(key[:end], '/'); end < 0 || key[0] != '/' {
			break
		}
		dir, namespace, name := splitKey(key[end+1:])
		t := r.byPath[dir]
		if t != nil && name != "" && !strings.Contains(name, "/") && t.Namespaced == (namespace != "") {
			prefix = key[:end+1]
		}
	}
	return prefix
}

// definedType returns the type that a CRD defines; nil if the CRD is unreadable. It skips the schemas, which
// can have megabytes.
func definedType(o *Object) *storedType {
	var crd struct {
		Spec struct {
			Names    apiextensionsv1.CustomResourceDefinitionNames `json:"names"`
			Group    string                                        `json:"group"`
			Scope    string                                        `json:"scope"`
			Version  string                                        `json:"version"`
			Versions []struct {
				Name    string `json:"name"`
				Served  bool   `json:"served"`
				Storage bool   `json:"storage"`
			} `json:"versions"`
		} `json:"spec"`
	}
	c, err := o.content()
	spec, names := &crd.Spec, &crd.Spec.Names
	readable := err == nil && json.Unmarshal(c.json, &crd) == nil
	if !readable || names.Plural+"."+spec.Group != o.Name || !strings.Contains(spec.Group, ".") {
		return nil
	}
	t := &storedType{path: spec.Group + "/" + names.Plural, origin: fromCRD, Type: Type{
		Group: spec.Group, Version: spec.Version, Kind: names.Kind, Resource: names.Plural, Custom: true,
		Namespaced: spec.Scope != "Cluster", ShortNames: names.ShortNames, Singular: names.Singular,
		Categories: names.Categories,
	}}
	served := false
	for _, v := range spec.Versions {
		t.versions = append(t.versions, v.Name)
		if !served || v.Served && v.Storage {
			t.Version, served = v.Name, v.Served
		}
	}
	return t
}

// printable bounds and cleans a text from a backup.
func printable(s string) string { return term.Clean(fmt.Sprintf("%.200s", s)) }

// OpenShift runs further API servers on the same etcd, for Routes, image streams and the like.
const openShiftKube, openShiftOwn = "/kubernetes.io/", "/openshift.io/"

// Unread returns a warning if the cluster keeps objects of a namespace below a second prefix; "" if not. An
// empty namespace stands for the whole cluster. Only on OpenShift does it cost a pass over the Source.
func (r *Reader) Unread(ctx context.Context, namespace string) (string, error) {
	if r.prefix != openShiftKube || r.source == nil {
		return "", nil
	}
	const maxNamed = 5
	n, named := 0, []string{}
	for kv, err := range r.Keys(ctx, query.Prefix(openShiftOwn)) {
		if err != nil {
			return "", err
		}
		rest := string(kv.Key[len(openShiftOwn):])
		dir, in, name := splitKey(rest)
		if name == "" || namespace != "" && in != namespace {
			continue
		}
		if n++; namespace == "" {
			rest = dir // the names of OAuth tokens are confidential
		}
		if len(named) < maxNamed && (n == 1 || named[len(named)-1] != rest) {
			named = append(named, rest)
		}
	}
	if n == 0 {
		return "", nil
	}
	return fmt.Sprintf("not included: %s of OpenShift below /openshift.io, such as %s",
		term.Counted(n, "object", "objects"), printable(strings.Join(named, ", "))), nil
}
