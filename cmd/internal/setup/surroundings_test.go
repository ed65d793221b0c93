package setup

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func machineWith(t *testing.T, name, text string) Machine {
	m := Machine{Root: t.TempDir()}
	must(t, os.MkdirAll(filepath.Dir(m.realPath(name)), 0o700))
	must(t, os.WriteFile(m.realPath(name), []byte(text), 0o600))
	return m
}

func TestShareProxy(t *testing.T) {
	const stored = "HTTPS_PROXY=http://old\nNO_PROXY=a\n"
	for _, c := range []struct{ stored, name, value, want string }{
		{"", "NO_PROXY", "a", ""},
		{"", "https_proxy", "http://u:$%40@p", header + `HTTPS_PROXY="http://u:\$%40@p"` + "\n"},
		{stored, "no_proxy", "b, c", header + "HTTPS_PROXY=http://old\nNO_PROXY=\"b, c\"\n"},
		{stored, "HTTPS_PROXY", "", ""},
		{"", "HTTP_PROXY", "p\nA=b", "$HTTP_PROXY is not one line of text"},
	} {
		for _, name := range proxyVariables {
			for _, name := range []string{name, strings.ToLower(name)} {
				t.Setenv(name, "")
				os.Unsetenv(name)
			}
		}
		t.Setenv(c.name, c.value)
		got, err := machineWith(t, proxyFile, c.stored).ShareProxy()
		if err != nil {
			got = []byte(err.Error())
		}
		if string(got) != c.want || strings.Contains(c.want, "old") != (os.Getenv("HTTPS_PROXY") == "http://old") {
			t.Errorf("%+v: got %q, and this process uses %q", c, got, os.Getenv("HTTPS_PROXY"))
		}
	}
}

func TestLocksLocally(t *testing.T) {
	m := machineWith(t, "/proc/self/mounts", `/dev/a / ext4 rw 0 0
s:/a /my\040share nfs rw,nolock,local_lock=all 0 0
s:/b /my\040share/good nfs4 rw,local_lock=none 0 0
`)
	for dir, want := range map[string]bool{
		"/my share": true, "/my share/new": true, "/my share/good/b": false, "/my shares": false,
	} {
		if m.LocksLocally(dir) != want {
			t.Errorf("%s: want %t", dir, want)
		}
	}
}
