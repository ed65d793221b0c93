package kube

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	apiextensionsv1 "k8s.io/apiextensions-apiserver/pkg/apis/apiextensions/v1"

	"etcd-steward/backup/query"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
)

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
