package config

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"etcd-steward/backup/copies"
)

func TestCopiesRejected(t *testing.T) {
	for list, want := range map[string]string{
		`[{schedule: never}]`:                               "copies[0].store: required",
		`[{store: s3://bucket/prefix/}]`:                    "is already the first store",
		`[{store: /a}, {store: /b}]`:                        "copies[1].name: required",
		`[{name: a, store: /a}, {name: a, store: /b}]`:      "duplicate name",
		`[{name: a, store: /a}, {name: b, store: /a/}]`:     "or another copy",
		`[{name: first, store: /a}]`:                        "invalid name",
		`[{store: relative}]`:                               "copies[0].store",
		`[{store: /a, schedule: often}]`:                    "copies[0].schedule",
		`[{store: /a, prune: often}]`:                       "copies[0].prune",
		`[{store: /a, s3: {region: x}}]`:                    "copies[0].s3: not applicable",
		`[{store: s3://b/c, s3: {access_key_id_file: /k}}]`: "must be set together",
	} {
		c, err := resolve(t, small+"copies: "+list+"\n", Options{})
		if err == nil && strings.Contains(list, "access_key") {
			_, err = c.Stores().Using(defaultCopy).StoreConfig()
		}
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", list, err, want)
		}
	}
}

// TestCopiesKeepTheirKeys checks that no store gets the keys or the server of another one, however it is
// chosen.
func TestCopiesKeepTheirKeys(t *testing.T) {
	dir := t.TempDir()
	for name, key := range map[string]string{"s3-%": "one", "copy-%": "two", "copy-%.c": "three"} {
		for _, part := range []string{"access-key-id", "secret-access-key"} {
			file := filepath.Join(dir, strings.Replace(name, "%", part, 1))
			if err := os.WriteFile(file, []byte(key), 0o600); err != nil {
				t.Fatal(err)
			}
		}
	}
	const text = small + `s3: {endpoint: "https://one", path_style: false}
copies:
- {name: a, store: s3://bucket/prefix, s3: {endpoint: "https://two"}}
- {name: b, store: s3://b/b}
- {name: c, store: s3://c/c}
`
	env := func(name string) (string, bool) {
		return map[string]string{"CREDENTIALS_DIRECTORY": dir}[name], false
	}
	for name, want := range map[string]string{
		copies.First: "https://one one", "a": "https://two two", "b": " ", "c": " three",
	} {
		c, err := resolve(t, text, Options{LookupEnv: env, Flags: []Flag{
			{Name: "--store", Field: "store", Value: name},
			{Name: "--s3-region", Field: "s3.region", Value: "here"},
		}})
		if err != nil {
			t.Fatal(err)
		}
		sc, err := c.StoreConfig()
		if got := sc.S3.Endpoint + " " + sc.S3.SecretAccessKey; err != nil || got != want ||
			sc.S3.Region != "here" || (sc.S3.PathStyle != nil) != (name == copies.First) {
			t.Errorf("--store %s: %q, %v, %v; want %q", name, got, sc.S3, err, want)
		}
		first, _, err := c.Stores().NamedStore(copies.First)
		if err != nil || first.S3.AccessKeyID != "one" ||
			(first.S3.Region == "here") != (name == copies.First) {
			t.Errorf("--store %s: the first store has %v, %v", name, first.S3, err)
		}
		if others := c.Stores().OtherStores(); c.Stores().Spares() != nil || len(others) != 3 ||
			slices.Contains(others, name) {
			t.Errorf("--store %s: spares %v, others %v", name, c.Stores().Spares(), others)
		}
	}
}
