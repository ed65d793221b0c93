package conf

import (
	"fmt"
	"strings"
	"testing"
)

func TestMergePrecedence(t *testing.T) {
	const text = "a: own\n<<: [{a: first, b: first, c: first}, {b: second}]\nc: own\n"
	for p, want := range map[MergePrecedence]string{
		OwnWins: "a: own\nb: first\nc: own\n", LastWins: "a: first\nb: first\nc: own\n",
	} {
		if got, err := ExpandYAML([]byte(text), p); err != nil || string(got) != want {
			t.Errorf("precedence %d: got %q (%v), want %q", p, got, err, want)
		}
		if _, err := ExpandYAML([]byte(text+"c: again\n"), p); (err != nil) != (p == OwnWins) {
			t.Errorf("precedence %d with a repeated key: got %v", p, err)
		}
	}
}

func TestExpansionIsBounded(t *testing.T) {
	var keys strings.Builder
	for i := range 1000 {
		fmt.Fprintf(&keys, "k%d,", i)
	}
	for name, text := range map[string]string{
		"cycle":         "a: &a [*a]",
		"long value":    "a: &a " + strings.Repeat("x", 1<<16) + "\nb: [" + strings.Repeat("*a,", 200) + "]",
		"nested merges": strings.Repeat("<<: {", 200) + keys.String() + strings.Repeat("}", 200),
	} {
		_, err := ExpandYAML([]byte(text), LastWins)
		if err == nil || !strings.Contains(err.Error(), "too long") {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

// TestRewriteKeepsValues is a regression test: indented lines of a folded scalar gained empty lines, and an
// omitted value became a string.
func TestRewriteKeepsValues(t *testing.T) {
	for value, want := range map[string]string{
		">\n  etcd\n    --name=a": `"etcd\n  --name=a\n"`,
		"{omitted: }":             "{omitted: null}",
	} {
		out, err := ExpandYAML([]byte("a: &a x\nb: *a\nc: "+value+"\n"), OwnWins)
		if want = "a: x\nb: x\nc: " + want + "\n"; err != nil || string(out) != want {
			t.Errorf("got %q (%v), want %q", out, err, want)
		}
	}
}

func TestRefuseDanglingAlias(t *testing.T) {
	d, err := ParseYAML([]byte("a: &a x\nb: *a\n"))
	if err != nil {
		t.Fatal(err)
	}
	if out, err := d.Remove(d.Root.Content[0], d.Root.Content[1]); err == nil {
		t.Errorf("got %q, want an error", out)
	}
}
