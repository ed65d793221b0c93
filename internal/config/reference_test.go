package config

import (
	"os"
	"reflect"
	"regexp"
	"strings"
	"testing"
)

// TestReferencePage: docs/reference/configuration.md has a row for every key and for no other, with the
// default of the code. It also names every credential, and etcdctl's variables.
func TestReferencePage(t *testing.T) {
	text, err := os.ReadFile("../../docs/reference/configuration.md")
	if err != nil {
		t.Fatal(err)
	}
	page := string(text)
	_, tables, _ := strings.Cut(page, "\n## Keys\n")
	tables, _, _ = strings.Cut(tables, "\n## ")
	rows := map[string]string{}
	for _, row := range regexp.MustCompile("(?m)^\\| `([^`]+)` \\|([^|]*)\\|").FindAllStringSubmatch(tables, -1) {
		rows[row[1]] = strings.Trim(row[2], " `")
	}

	keys := map[string]bool{}
	whole := &Config{Copies: []Copy{{}}, Clusters: []Cluster{{}}}
	eachLeaf(reflect.ValueOf(whole).Elem(), "", func(path string, _ reflect.Value) {
		key := anyCluster(path)
		if strings.HasPrefix(key, "copies[].s3.") { // one row refers to those of s3
			key = "copies[].s3"
		}
		keys[key] = true
		got, found := rows[key]
		if !found {
			t.Errorf("the page has no row for %s", key)
		} else if want, ok := defaults[key]; ok && got != want {
			t.Errorf("%s: the page has the default %q, want %q", key, got, want)
		}
	})
	for key := range rows {
		if !keys[key] {
			t.Errorf("the page has a row for the unknown key %s", key)
		}
	}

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
