package config

import (
	"go/ast"
	goparser "go/parser"
	"go/token"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"etcd-steward/integration/manual"
)

const referencePage = "docs/reference/configuration.md"

// TestReferenceKeys generates the tables of keys from the comments of the fields, and from the defaults.
func TestReferenceKeys(t *testing.T) {
	comments := fieldComments(t)
	for _, block := range []struct {
		table, prefix string
		of            reflect.Type
	}{
		{"keys", "", reflect.TypeFor[Config]()},
		{"keys of a cluster", "clusters[].", reflect.TypeFor[Cluster]()},
		{"keys of a copy", "copies[].", reflect.TypeFor[Copy]()},
	} {
		rows := [][]string{{"Key", "Default", "Meaning"}}
		for _, k := range keysOf(block.of, block.prefix) {
			meaning, described, _ := strings.Cut(comments[k.field], " Default: ")
			value := strings.TrimSuffix(described, ".")
			fixed, isFixed := defaults[k.path]
			switch {
			case isFixed && described != "":
				t.Errorf("the comment of %s repeats a default of the code", k.field)
			case isFixed:
				value = "`" + fixed + "`"
			case described == "":
				value = implicitDefault(k)
			}
			rows = append(rows, []string{"`" + strings.TrimPrefix(k.path, block.prefix) + "`", value, meaning})
		}
		manual.Table(t, referencePage, block.table, rows)
	}
}

// A referenceKey is a row of the reference.
type referenceKey struct {
	path  string // clusters[].tls.ca
	field string // TLS.CA
	of    reflect.Type
}

// keysOf returns the keys of a block, in the order of declaration.
func keysOf(block reflect.Type, prefix string) (all []referenceKey) {
	for i := range block.NumField() {
		f := block.Field(i)
		name := f.Tag.Get("yaml")
		path := prefix + name
		switch {
		case name == "", path == "clusters", path == "copies": // these two have their own tables
		case f.Type.Kind() == reflect.Struct && path != "copies[].s3" && path != "copies[].azure": // one row each
			all = append(all, keysOf(f.Type, path+".")...)
		default:
			all = append(all, referenceKey{path, block.Name() + "." + f.Name, f.Type})
		}
	}
	return all
}

// implicitDefault returns the default of a key that has none in defaults or in its comment; "" if it is unset.
func implicitDefault(k referenceKey) string {
	switch {
	case k.path == "clusters[].name":
		return "`" + DefaultCluster + "`"
	case k.path == "copies[].name":
		return "`" + defaultCopy + "`"
	case k.of == reflect.TypeFor[bool](), k.of == reflect.TypeFor[Rate]():
		return "`" + leafText(reflect.Zero(k.of)) + "`"
	}
	return ""
}

// fieldComments returns the comments of this package's fields, on one line each, by names such as S3.Region.
func fieldComments(t *testing.T) map[string]string {
	t.Helper()
	paths, _ := filepath.Glob("*.go")
	paths = append(paths, "../../../internal/host/reach.go") // it has the block tls
	comments := map[string]string{}
	for _, path := range paths {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}
		file, err := goparser.ParseFile(token.NewFileSet(), path, nil, goparser.ParseComments)
		if err != nil {
			t.Fatal(err)
		}
		block := ""
		for node := range ast.Preorder(file) {
			switch n := node.(type) {
			case *ast.TypeSpec:
				block = n.Name.Name
			case *ast.Field:
				if n.Tag != nil && len(n.Names) == 1 {
					comments[block+"."+n.Names[0].Name] = strings.Join(strings.Fields(n.Doc.Text()), " ")
				}
			}
		}
	}
	return comments
}

// TestReferencePage: the page names every credential, and etcdctl's variables.
func TestReferencePage(t *testing.T) {
	text, err := os.ReadFile("../../../" + referencePage)
	if err != nil {
		t.Fatal(err)
	}
	page := string(text)
	for _, name := range credentialNames {
		if !strings.Contains(page, "`"+name+"`") {
			t.Errorf("the page does not name the credential %s", name)
		}
	}
	for _, v := range etcdctlVariables {
		if !strings.Contains(page, "`"+v.name+"`") {
			t.Errorf("the page does not name %s", v.name)
		}
	}
}
