package config

import (
	"fmt"
	"reflect"
	"regexp"
	"strings"
)

// A field has a path such as clusters[0].tls.ca, made from the yaml tags of Config.

// fieldNames returns the names of a struct's fields in the file.
func fieldNames(t reflect.Type) []string {
	var names []string
	for i := range t.NumField() {
		if name := t.Field(i).Tag.Get("yaml"); name != "" {
			names = append(names, name)
		}
	}
	return names
}

// fieldNamed returns the struct's field with that name in the file.
func fieldNamed(v reflect.Value, name string) (reflect.Value, bool) {
	for i := range v.NumField() {
		if name != "" && v.Type().Field(i).Tag.Get("yaml") == name {
			return v.Field(i), true
		}
	}
	return reflect.Value{}, false
}

// isList reports whether v is a list of blocks, as opposed to a list of words.
func isList(v reflect.Value) bool {
	return v.Kind() == reflect.Slice && v.Type().Elem().Kind() == reflect.Struct
}

// eachLeaf calls f for every field without subfields, in the order of declaration.
func eachLeaf(v reflect.Value, path string, f func(path string, v reflect.Value)) {
	switch {
	case v.Kind() == reflect.Struct:
		for _, name := range fieldNames(v.Type()) {
			field, _ := fieldNamed(v, name)
			eachLeaf(field, join(path, name), f)
		}
	case isList(v):
		for i := range v.Len() {
			eachLeaf(v.Index(i), index(path, i), f)
		}
	default:
		f(path, v)
	}
}

func join(path, name string) string {
	if path == "" {
		return name
	}
	return path + "." + name
}

func index(path string, i int) string { return fmt.Sprintf("%s[%d]", path, i) }

// parent returns the block that contains a field: clusters[0].tls of clusters[0].tls.ca, clusters of
// clusters[0].
func parent(path string) string {
	return path[:max(strings.LastIndexAny(path, ".["), 0)]
}

var number = regexp.MustCompile(`\[\d+\]`)

// anyCluster returns the path with [] for every index, as the tables of fields have it.
func anyCluster(path string) string { return number.ReplaceAllString(path, "[]") }
