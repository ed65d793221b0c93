package object_test

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"etcd-steward/backup/repo/object"
	"etcd-steward/integration/repotest"
)

type doc struct {
	Name  string   `json:"name"`
	Words []string `json:"words,omitempty"`
	N     int64    `json:"n"`
}

// The document's text is part of the format: whoever restores by hand reads it.
func TestSealGolden(t *testing.T) {
	got, err := object.Seal("test", 3, doc{Name: "<a & \"b\">", Words: []string{"x"}, N: 1 << 60})
	want := `{
  "format": "etcd-steward/test/3",
  "name": "\u003ca \u0026 \"b\"\u003e",
  "words": [
    "x"
  ],
  "n": 1152921504606846976,
  "checksum": "sha256:0000000000000000000000000000000000000000000000000000000000000000"
}
`
	if err != nil {
		t.Fatal(err)
	}
	const tail = "\"\n}\n"
	// The digits are checked against sha256sum itself by the test of docs/restore/by-hand.md.
	at := len(want) - len(tail) - 64
	if !bytes.Equal(got[:at], []byte(want)[:at]) || !bytes.HasSuffix(got, []byte(tail)) {
		t.Fatalf("got\n%s\nwant\n%s", got, want)
	}
	var back doc
	if err := object.Unseal("test", 3, got, &back); err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(doc{Name: "<a & \"b\">", Words: []string{"x"}, N: 1 << 60}, back); diff != "" {
		t.Fatal(diff)
	}
	if err := object.Unseal("test", 4, got, &back); err != nil {
		t.Errorf("an older document: %v", err)
	}
	if err := object.Unseal("test", 2, got, &back); !errors.Is(err, object.ErrNewerFormat) ||
		errors.Is(err, object.ErrDamaged) {
		t.Errorf("a newer document: %v, want %v", err, object.ErrNewerFormat)
	}
}

// TestUnsealWrong checks documents with a valid checksum but wrong content.
func TestUnsealWrong(t *testing.T) {
	raw := func(kind string, version int, v any) []byte {
		b, err := object.Seal(kind, version, v)
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	for name, b := range map[string][]byte{
		"another kind":         raw("tests", 1, doc{}),
		"an unknown field":     raw("test", 1, struct{ Name, Other string }{}),
		"a field of no type":   raw("test", 1, struct{ Name int }{7}),
		"version 0":            raw("test", 0, doc{}),
		"a negative version":   raw("test", -1, doc{}),
		"a version of letters": repotest.Reseal(t, raw("test", 1, doc{}), "test/1", "test/1a"),
		"no format":            repotest.Reseal(t, raw("test", 1, doc{}), "format", "farmot"),
		"no JSON":              repotest.Reseal(t, raw("test", 1, doc{}), `"n": 0`, `"n": 0}`),
	} {
		var v doc
		if err := object.Unseal("test", 1, b, &v); !errors.Is(err, object.ErrDamaged) {
			t.Errorf("%s: %v, want %v", name, err, object.ErrDamaged)
		}
	}
	for _, v := range []any{1, "x", []int{1}, struct{}{}, nil, struct{ F func() }{}} {
		if b, err := object.Seal("test", 1, v); err == nil {
			t.Errorf("%v is sealed as %s", v, b)
		}
	}
	if _, err := object.Seal("test", 1, doc{Name: strings.Repeat("x", object.MaxDocument)}); err == nil {
		t.Error("Seal accepts a document that is too large to read")
	}
}
