package config

import (
	"cmp"
	"encoding/json"
	"os"
	"reflect"
	"strings"
	"testing"

	"etcd-steward/integration/lab"
)

type chartSchema struct {
	Ref         string                  `json:"$ref"`
	Definitions map[string]*chartSchema `json:"definitions"`
	Properties  map[string]*chartSchema `json:"properties"`
	Items       *chartSchema            `json:"items"`
}

// TestChartKnowsKeys keeps the chart's schema equal to the keys of the configuration, at every depth.
func TestChartKnowsKeys(t *testing.T) {
	var root chartSchema
	text, err := os.ReadFile(lab.Path("systemd/helm/etcd-steward/values.schema.json"))
	if err = cmp.Or(err, json.Unmarshal(text, &root)); err != nil {
		t.Fatal(err)
	}
	var compare func(path string, s *chartSchema, of reflect.Type)
	compare = func(path string, s *chartSchema, of reflect.Type) {
		s = cmp.Or(root.Definitions[strings.TrimPrefix(s.Ref, "#/definitions/")], s)
		if of.Kind() == reflect.Slice && of.Elem().Kind() == reflect.Struct {
			s, of = s.Items, of.Elem()
		}
		if of.Kind() != reflect.Struct {
			return
		}
		known := 0
		for field := range of.Fields() {
			key := field.Tag.Get("yaml")
			if inner := s.Properties[key]; inner != nil {
				known++
				compare(path+"."+key, inner, field.Type)
			} else if key != "" && path != "config" { // the chart sets the clusters and the listener itself
				t.Errorf("the schema lacks %s.%s", path, key)
			}
		}
		if known != len(s.Properties) {
			t.Errorf("the schema has keys in %s that the configuration lacks", path)
		}
	}
	compare("config", root.Properties["config"], reflect.TypeFor[Config]())
	compare("cluster", root.Properties["cluster"], reflect.TypeFor[Cluster]())
}
