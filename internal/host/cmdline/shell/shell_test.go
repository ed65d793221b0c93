package shell

import (
	"io/fs"
	"path"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"etcd-steward/internal/host/conf"
)

// disk is a machine's files for a test.
type disk fstest.MapFS

func (d disk) Read(name string) ([]byte, error) {
	return fs.ReadFile(fstest.MapFS(d), strings.TrimPrefix(path.Clean(name), "/"))
}

func (d disk) Stat(name string) (fs.FileInfo, error) {
	return fs.Stat(fstest.MapFS(d), strings.TrimPrefix(path.Clean(name), "/"))
}

func (d disk) List(dir string) (names []string) {
	all, _ := fs.ReadDir(fstest.MapFS(d), strings.TrimPrefix(path.Clean(dir), "/"))
	for _, e := range all {
		names = append(names, e.Name())
	}
	return names
}

var files = disk{
	"etc/a.conf": {Data: []byte("# c\nA=file\nexport B='x y'\n")},
	"etc/plain":  {Data: []byte("#no\nA=1\nB=two\n")},
	"opt/b/run":  {Data: []byte("x"), Mode: 0o755},
}

// last are the words of the last program that a script runs, with A, B and the directory that it is
// given. "?" marks unclear values.
func last(t *testing.T, text string) string {
	t.Helper()
	did, err := Run(Script{
		Text: text, File: "/opt/s.sh", Files: files, Given: conf.Given{
			Args: conf.FromScript("", []string{"/opt/s.sh", "one", "two words"}), Dir: "/srv",
			Env: conf.Settings{"GIVEN": {Value: "g"}},
		},
	})
	if err != nil || len(did.Commands) == 0 {
		t.Fatalf("%s: %d commands, %v", text, len(did.Commands), err)
	}
	c := did.Commands[len(did.Commands)-1]
	var out []string
	for _, w := range c.Args {
		if w.Unclear != "" {
			w.Text += "?"
		}
		out = append(out, w.Text)
	}
	for _, name := range []string{"A", "B"} {
		v, ok := c.Env[name]
		switch {
		case v.Unclear != "":
			out = append(out, name+"=?")
		case ok:
			out = append(out, name+"="+v.Value)
		}
	}
	if c.Doubt != "" {
		out = append(out, "doubt")
	}
	if c.DirUnclear != "" {
		c.Dir = "?"
	}
	return strings.Join(append(out, c.Dir), "|")
}

// TestRun checks that static values are evaluated, and that only values unknown before run time are unclear.
func TestRun(t *testing.T) {
	for text, want := range map[string]string{
		`x --a=$GIVEN "$@" $2`:        "x|--a=g|one|two words|two|words|/srv",
		`A=1 x; A=2`:                  "x|A=1|/srv",
		`A=1; x`:                      "x|/srv",
		`A=1; export A; x`:            "x|A=1|/srv",
		`set -a; A=1; set +a; B=2; x`: "x|A=1|/srv",
		`. /etc/a.conf; x $A`:         "x|file|B=x y|/srv",
		`set -o allexport; source /etc/a.conf; exec x`:       "x|A=file|B=x y|/srv",
		`. /etc/none; x --n=1 $A`:                            "x|--n=1|?|doubt|/srv",
		`. /etc/none; A=1 x`:                                 "x|A=1|doubt|/srv",
		`[ -f /etc/none ] && . /etc/none; x`:                 "x|/srv",
		`if [ -r /etc/a.conf ]; then . /etc/a.conf; fi; x`:   "x|B=x y|/srv",
		`if ping h; then export A=1; else export A=2; fi; x`: "x|A=?|/srv",
		`if ping h; then export A=1; else export A=1; fi; x`: "x|A=1|/srv",
		`ping h || exit 1; x`:                                "x|/srv",
		`export A=$(hostname) B=b; x "--name=$A" "$B"`:       "x|--name=?|b|A=?|B=b|/srv",
		`cd /opt/b && ./run`:                                 "./run|/opt/b",
		`cd "$(dirname "$0")/b"; x`:                          "x|/opt/b",
		`cd $(cat /proc/x); x`:                               "x|?",
		`f() { local n=$1; shift; x "$n" "$@"; }; f a b c`:   "x|a|b|c|/srv",
		`f() { [ -n "$1" ] && return; export A=1; }; f a; x`: "x|/srv",
		`L=(a "b c"); L+=(d); x "${L[@]}"`:                   "x|a|b c|d|/srv",
		`O="--a 1"; O="$O --b 2"; x $O`:                      "x|--a|1|--b|2|/srv",
		`x ${NONE:-d} ${GIVEN:+s} ${GIVEN/g/h}`:              "x|d|s|h|/srv",
		`: ${A:=d}; x $A`:                                    "x|d|/srv",
		`case $1 in two) x no;; o*) x yes;; esac`:            "x|yes|/srv",
		`while [ $# -gt 0 ]; do A=$1; shift; done; x "$A"`:   "x|two words|/srv",
		`for i in 1 2; do A="$A$i"; done; x $A`:              "x|12|/srv",
		`export $(grep -v '^#' /etc/plain | xargs); x`:       "x|A=1|B=two|/srv",
		`export $(decrypt /etc/plain); x`:                    "x|doubt|/srv",
		`A=$(</etc/plain); x "${A##*=}"`:                     "x|two|/srv",
		`A=$(grep ^B /etc/plain | cut -d= -f2); x $A`:        "x|two|/srv",
		`A=$(zgrep ^B /etc/plain); x "$A"`:                   "x|?|/srv",
		`read A; x "$A"`:                                     "x|?|/srv",
		`eval "A=1"; x $A`:                                   "x|1|/srv",
		`x a >/dev/null 2>&1 </dev/null &`:                   "x|a|/srv",
		`(A=1; cd /); x $A`:                                  "x|/srv",
		`true | (x a)`:                                       "x|a|/srv",
		`unset GIVEN; x ${GIVEN-none} $HOSTNAME`:             "x|none|?|/srv",
		`exec -a name x a; y`:                                "x|a|/srv",
		"x <<E\n$(hostname)\nE":                              "x|/srv",
		`[[ $1 == o* && ! -e /etc/none ]] && x a`:            "x|a|/srv",
		`N=$((1+2)); x $N`:                                   "x|3|/srv",
		`while :; do x; sleep 1; done`:                       "sleep|1|/srv",
		`until ping h; do A=$A.; done; export A; x`:          "x|A=?|/srv",
		`trap 'kill $p' EXIT; x & p=$!; wait $p; y $p`:       "y|?|/srv",
		`if [ "$(uname)" = Linux ]; then x a; fi; x b`:       "x|b|/srv",
		`x --a=$(hostname),b`:                                "x|--a=,b?|/srv",
	} {
		if got := last(t, text); got != want {
			t.Errorf("%s\n got %s\nwant %s", text, got, want)
		}
	}
}

// TestUnknownDirectory checks that absolute names are read, and noted as written, wherever a script starts.
func TestUnknownDirectory(t *testing.T) {
	did, err := Run(Script{
		Text: `A=$(cat /etc/plain); B=$(dirname "$0"); C=$(cat relative)
x "$B" "$C" >/etc/etcd.yml; y >relative`,
		File: "/opt/s.sh", Files: files, Given: conf.Given{
			Args: conf.FromScript("", []string{"/opt/s.sh"}), DirUnclear: "a user's home",
		},
	})
	if err != nil || !slices.Equal(did.Written, []string{"/etc/etcd.yml"}) || len(did.Commands) < 2 {
		t.Fatalf("%+v, %v", did, err)
	}
	x := did.Commands[len(did.Commands)-2].Args
	if x[1].Text != "/opt" || x[1].Unclear != "" || x[2].Unclear == "" {
		t.Errorf("got %+v", x)
	}
}

// TestBounds checks that evaluation of endless or growing scripts is aborted in time.
func TestBounds(t *testing.T) {
	for _, text := range []string{
		`f() { f; f; }; f`, `while true; do :; done`, `for ((;;)); do :; done`,
		`A=aaaaaaaa; while true; do A=$A$A; done`, `. /opt/self`,
		`for a in {1..100000}; do for b in {1..100000}; do :; done; done`, `while true; do x & done`,
		`A=0123456789; for i in 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16 17 18 19 20 21 22 23 24 25 26 27 28 29 30; do A=$A$A$A; done`,
	} {
		begin := time.Now()
		_, _ = Run(Script{
			Text: text, File: "s",
			Files: disk{"opt/self": {Data: []byte(". /opt/self; . /opt/self")}},
		})
		if took := time.Since(begin); took > 20*time.Second {
			t.Errorf("%s took %v", text, took)
		}
	}
}

// FuzzRun checks that any script is evaluated or refused.
func FuzzRun(f *testing.F) {
	f.Add(
		`. /etc/a.conf; for i in "$@"; do [ -n "$i" ] && A+=($i); done; exec x "${A[@]}" $(hostname) >x 2>&1`)
	f.Add(`()0`)
	f.Add(`case $1 in a|b) f() { return 1; };; esac; f && eval "$A" || while read x; do shift; done`)
	f.Fuzz(func(t *testing.T, text string) {
		if len(text) > 1<<10 {
			return
		}
		did, _ := Run(Script{Text: text, File: "s", Files: files, Given: conf.Given{
			Args: []conf.Argument{{Text: "s"}, {Text: "a", Unclear: "u"}}, Dir: "/",
		}})
		if slices.ContainsFunc(did.Commands, func(c conf.Given) bool { return len(c.Args) == 0 }) {
			t.Errorf("%q runs a command without a name", text)
		}
	})
}
