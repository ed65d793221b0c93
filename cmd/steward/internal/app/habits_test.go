package app

import (
	"strings"
	"testing"

	"etcd-steward/internal/fail"
)

// TestHabits types lines as for etcdctl and kubectl.
func TestHabits(t *testing.T) {
	for typed, want := range map[string]string{
		"kube get po -nshop -la=b -oyaml":               "kube get po --namespace shop --selector a=b --output yaml",
		"kube history cm web":                           "kube history cm/web",
		"kube apply cm/a --dry-run=server":              "kube apply cm/a --dry-run",
		"kube diff 1 2 cm web":                          "kube diff 1 2 cm/web",
		"-w json member list":                           "member list --output json",
		"health -wjson":                                 "health --output json",
		"health -w":                                     "health --watch",
		"health --write-out=simple":                     "health --output table",
		"--command-timeout 30s defrag -yes=on":          "defrag --timeout 30s --yes",
		"health --user root:secret":                     "health --user root",
		"keys get --rev=5 -- -oyaml":                    "keys get -oyaml --to-revision 5",
		"member add --peer-urls http://h:1 m --learner": "member add m http://h:1",
		"member update m --peer-urls=http://h:1":        "member update m http://h:1",
		"member replace m --peer-urls=http://h:1":       "member replace m --peer-url http://h:1",
	} {
		c, err := Tree(Options{}).Parse(strings.Fields(typed)...)
		if err != nil {
			t.Errorf("%s: %v", typed, err)
		} else if got := strings.Join(c.Again().Commands()[0].Words[1:], " "); got != want {
			t.Errorf("%s is read as %s, want %s", typed, got, want)
		}
	}
	for typed, want := range map[string]string{
		"defrag --cluster":                          "finds all members",
		"--password secret member list":             "ETCDCTL_PASSWORD",
		"health --insecure-skip-tls-verify":         "--cacert",
		"kube describe deploy web":                  "steward kube get TYPE/NAME -o yaml",
		"kube get po --context prod":                "--cluster",
		"kube get po --field-selector a=b":          "-l",
		"kube history cm a b":                       "for each",
		"member add m http://h:1 --learner --voter": "--help",
	} {
		_, err := Tree(Options{}).Parse(strings.Fields(typed)...)
		if fail.ExitCode(err) != fail.Usage || !strings.Contains(fail.AdviceOf(err).String(), want) ||
			strings.Contains(err.Error(), "secret") {
			t.Errorf("%s: got %v, hint %q, want %q", typed, err, fail.AdviceOf(err).String(), want)
		}
	}
}
