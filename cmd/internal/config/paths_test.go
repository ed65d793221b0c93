package config

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"etcd-steward/internal/fail"
)

func TestTypedStore(t *testing.T) {
	top, err := filepath.EvalSymlinks(t.TempDir())
	if err == nil {
		err = errors.Join(os.MkdirAll(top+"/real/here", 0o700), os.Symlink("real/here", top+"/link"))
	}
	if err != nil {
		t.Fatal(err)
	}
	here := top + "/link"
	t.Chdir(here)
	for typed, want := range map[string]string{ // "" for a refusal
		"x": here + "/x", "./x/": here + "/x", ".": here, "a/b": here + "/a/b", "../x": top + "/real/x",
		"my backups": here + "/my backups", "100%#?": here + "/100%#?", "a/12:00": here + "/a/12:00",
		"./s3:/b": here + "/s3:/b", ".//x": here + "/x", "~": "/home/u", "~/x": "/home/u/x",
		"file:x": here + "/x", "file:a%20b": here + "/a b", "file://./x": here + "/x",
		"file://../x": top + "/real/x", "file:~/x": "/home/u/x", "file://~/x": "/home/u/x",
		"/x": "/x", "file:/x": "file:/x", "file:///x": "file:///x", "s3://b/p": "s3://b/p",

		"s3:/b": "", "s3:b": "", "s3//b": "", "S3/b": "", "s3;//b": "", " s3://b": "", "://b": "",
		"gs://b": "", "https//h/b": "", "host:/x": "", "file:": "", "file://var/x": "", "file:x?y": "",
		"~other/x": "", "$HOME/x": "", "--yes": "", " ": "", " /x": "", "s3//key:hunter2@b": "",
	} {
		for _, name := range []string{"--store", Variable + "STEWARD_STORE"} {
			c, err := Resolve(Options{
				NoEtcd: true, Flags: []Flag{{name, "store", typed}},
				LookupEnv: env(map[string]string{"HOME": "/home/u"}),
			})
			switch {
			case err == nil && c.Store != want:
				t.Errorf("%s %q is %q, want %q", name, typed, c.Store, want)
			case err == nil:
			case want != "", fail.ExitCode(err) != fail.Usage, strings.Contains(err.Error(), "hunter2"):
				t.Errorf("%s %q: %v; want %q", name, typed, err, want)
			}
		}
	}
}

func TestAmbiguousStore(t *testing.T) {
	for name, c := range map[string]struct {
		text  string
		flags []Flag
		want  string
	}{
		"in the file": {"store: ./x\n", nil, "absolute path"},
		"no home":     {small, []Flag{{"--store", "store", "~/x"}}, "HOME is not set"},
		"no such copy": {
			"store: /a\ncopies: [{store: /b}]\n", []Flag{{"--store", "store", "x"}}, "unknown store",
		},
		"a bucket without s3://": {
			small,
			[]Flag{{"--store", "store", "b/p"}, {"--s3-region", "s3.region", "r"}},
			"s3://b/p or ./b/p",
		},
	} {
		_, err := resolve(t, c.text, Options{Flags: c.flags})
		if fail.ExitCode(err) != fail.Usage || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %q", name, err, c.want)
		}
	}
}
