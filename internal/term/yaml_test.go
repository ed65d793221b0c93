package term

import (
	"encoding/json"
	"io"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"go.yaml.in/yaml/v2"
)

func convert(text string) (string, error) {
	var out strings.Builder
	w := NewYAMLWriter(&out)
	_, _ = io.WriteString(w, text) // Close reports its error
	err := w.Close()
	return out.String(), err
}

func TestYAMLWriter(t *testing.T) {
	for in, want := range map[string]string{
		"":                                  "",
		"not JSON\n":                        "not JSON\n",
		`[]`:                                "[]\n",
		`{"a":1}` + "\n" + `{"a":2}` + "\n": "a: 1\n---\na: 2\n",
		`{"z":18446744073709551615,"a":1e-7,"m":null}`: "z: 18446744073709551615\na: 1.0e-7\nm: null\n",
		`{"l":[{"a":"no","b":{}},[1,2]],"o":{"k":"1e3"}}`: "l:\n  - a: \"no\"\n    b: {}\n  - - 1\n    - 2\n" +
			"o:\n  k: \"1e3\"\n",
	} {
		if got, err := convert(in); got != want || err != nil {
			t.Errorf("%s: got %q, %v; want %q", in, got, err, want)
		}
	}
	for _, cut := range []string{`{"a":[1,`, `{"a":[`, `{"a":1`, `{"a":1}]`} {
		if got, err := convert(cut); err == nil {
			t.Errorf("%s: got %q without an error", cut, got)
		}
	}
}

// FuzzText checks that a YAML 1.1 parser reads every key and string as JSON had it.
func FuzzText(f *testing.F) {
	for _, text := range []string{
		"", "Off", "~", "a: b", "a #b", "- a", "a ", "0x10", "2026-12-25", "\x1b[2J\n\x7f\u0085\u2028\ufeff",
		"😀",
		"<<", strings.Repeat("k", 1023), strings.Repeat("k", 2000),
	} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		text = strings.ToValidUTF8(text, "?")
		in, err := json.Marshal([]map[string][]string{{text: {text}}})
		if err != nil {
			t.Fatal(err)
		}
		out, err := convert(string(in))
		if err != nil {
			t.Fatal(err)
		}
		var got any
		if err := yaml.Unmarshal([]byte(out), &got); err != nil {
			t.Fatalf("%v in %q", err, out)
		}
		if diff := cmp.Diff([]any{map[any]any{text: []any{text}}}, got); diff != "" {
			t.Errorf("%q: %s", out, diff)
		}
	})
}
