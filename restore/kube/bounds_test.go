package kube_test

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"etcd-steward/integration/kubetest"
	"etcd-steward/restore/kube"
)

const podKey = "/registry/pods/n1/a"

func TestQuantityLimit(t *testing.T) {
	for quantity, ok := range map[string]bool{
		"100m": true, "8Ei": true, "1E": true, "1e-999": true, "1E+999": true,
		"1e-2000000000": false, "1.0000000000000000001E+2000000000": false, "1e1000": false,
		strings.Repeat("9", 1<<20): false,
	} {
		limits := field(1, field(1, []byte("cpu")), field(2, field(1, []byte(quantity))))
		spec := field(2, field(2, field(8, limits)))
		head := `{"apiVersion":"v1","kind":"Pod","metadata":{"name":"a","namespace":"n1"},"spec":`
		for format, value := range map[string]string{
			"protobuf":  string(kubetest.Envelope("v1", "Pod", slices.Concat(metadata, spec))),
			"JSON":      head + `{"volumes":[{"emptyDir":{"sizeLimit":" ` + quantity + ` "}}]}}`,
			"duplicate": head + `{"overhead":{"cpu":"` + quantity + `","cpu":1}}}`,
		} {
			o := objectAt(podKey, []byte(value), nil)
			_, err := o.Decode()
			if (err == nil) != ok || o.Lossy() ||
				!ok && (!errors.Is(err, kube.ErrMalformed) || !strings.Contains(err.Error(), "quantity")) {
				t.Errorf("%.40s in %s: %v", quantity, format, err)
			}
		}
	}
	named := "{apiVersion: v1, kind: Pod, metadata: {name: a, namespace: n1}, " +
		"spec: {containers: [{name: '1e-2000000000'}]}}"
	if _, err := objectAt(podKey, stored(named), nil).Decode(); err != nil {
		t.Errorf("a name that looks like a quantity: %v", err)
	}
}

func TestNestingLimit(t *testing.T) {
	nested := func(n int, inner string) string {
		return strings.Repeat(`{"a":`, n) + inner + strings.Repeat("}", n)
	}
	many := "[" + strings.Repeat("1,", 100_000) + "1]"
	for text, ok := range map[string]bool{
		nested(255, "1"): true, nested(20, many): true, nested(1, `"\"`+strings.Repeat("[", 9000)+`"`): true,
		nested(257, "1"): false, nested(9000, "1"): false, nested(200, many): false,
	} {
		managed := field(1, field(1, []byte("a")), field(3, []byte("n1")),
			field(17, field(7, field(1, []byte(text)))))
		for key, value := range map[string]string{
			widgetKey: `{"apiVersion":"example.com/v1","kind":"Widget",` +
				`"metadata":{"name":"a","namespace":"n1"},"spec":` + text + "}",
			secretKey: string(kubetest.Envelope("v1", "Secret", managed)),
		} {
			_, err := objectAt(key, []byte(value), nil).Decode()
			if (err == nil) != ok || !ok && !strings.Contains(err.Error(), "nested") {
				t.Errorf("%d bytes at %s: %v", len(text), key, err)
			}
		}
	}
}
