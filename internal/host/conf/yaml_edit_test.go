package conf

import "testing"

// TestYAMLInsert checks that new keys leave the rest of the file unchanged.
func TestYAMLInsert(t *testing.T) {
	for text, want := range map[string]string{
		"":                       "b: 2\n",
		"a: 1":                   "a: 1\nb: 2",
		"a: [\n  1,\n]\n":        "a: [\n  1,\n]\nb: 2\n",
		"a:\n  x: 1\n  # y: 2\n": "a:\n  x: 1\n  # y: 2\nb: 2\n",
		"a: 1\n...\n":            "a: 1\nb: 2\n...\n",
	} {
		d, err := ParseYAML([]byte(text))
		if err != nil {
			t.Fatal(err)
		}
		if got, err := d.Insert(d.Root, "b: 2"); err != nil || string(got) != want {
			t.Errorf("%q: got %q, %v, want %q", text, got, err, want)
		}
	}
}

// TestYAMLLineBreaks checks that a key can be removed from a file with line breaks that only YAML knows.
func TestYAMLLineBreaks(t *testing.T) {
	d, err := ParseYAML([]byte(" name: m1\n force-new-cluster:\r  false"))
	if err != nil {
		t.Fatal(err)
	}
	got, err := d.Remove(d.Root.Content[2], d.Root.Content[3])
	if err != nil || string(got) != " name: m1\n" {
		t.Errorf("got %q, %v", got, err)
	}
}
