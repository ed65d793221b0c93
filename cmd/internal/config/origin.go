package config

import (
	"fmt"
	"reflect"
)

// Kind is the kind of source of a value.
type Kind string

// The kinds, in the order of precedence.
const (
	originFlag        Kind = "flag"
	originEnvironment Kind = "environment"
	originFile        Kind = "file"
	originCredential  Kind = "credential" // a file in $CREDENTIALS_DIRECTORY
	originDetection   Kind = "detected"   // the configuration of this machine's etcd
	originDefault     Kind = "default"
)

// Origin is where a value came from.
type Origin struct {
	Kind Kind
	Name string // the flag, variable, file or credential
	Line int    // in the file; else 0
}

// String returns "default", "steward.yaml:12", "--store" or "detected in /etc/etcd.env".
func (o Origin) String() string {
	switch o.Kind {
	case originFile:
		return fmt.Sprintf("%s:%d", o.Name, o.Line)
	case originFlag:
		return o.Name
	case originDetection:
		return "detected in " + o.Name
	case originDefault, "":
		return "default"
	}
	return string(o.Kind) + " " + o.Name
}

// Setting is the value of a field and where it came from.
type Setting struct {
	Field string `json:"field"` // store, clusters[0].tls.ca
	Value string `json:"value"` // as a flag takes it; "" when unset
	From  string `json:"from"`
}

// Effective returns every field in the order of the documentation, with its value and origin. It contains no
// secret.
func (c *Config) Effective() []Setting {
	var all []Setting
	eachLeaf(reflect.ValueOf(c).Elem(), "", func(path string, v reflect.Value) {
		all = append(all, Setting{Field: path, Value: leafText(v), From: c.origins[path].String()})
	})
	return all
}

// sources records where the fields of a Config came from.
type sources struct {
	path    string            // of the file
	origins map[string]Origin // by field path
}

// origin returns where the field at path was set: itself, or the nearest block around it.
func (s *sources) origin(path string) Origin {
	for p := path; p != ""; p = parent(p) {
		if o, ok := s.origins[p]; ok {
			return o
		}
	}
	return Origin{Kind: originDefault, Name: s.path}
}

// given reports whether the field has a value other than its default.
func (s *sources) given(path string) bool {
	o, ok := s.origins[path]
	return ok && o.Kind != originDefault
}

// firstGiven returns the first of the fields that is given, or else the first.
func (s *sources) firstGiven(fields ...string) string {
	for _, f := range fields {
		if s.given(f) {
			return f
		}
	}
	return fields[0]
}
