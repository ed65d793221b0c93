// Package conventions tests that the tree keeps to CONTRIBUTING.md and docs/develop/architecture.md: import rules,
// sizes, names, language, links. It has tests only.
package conventions

import (
	"os/exec"
	"strings"
	"testing"
)

// importRule forbids packages below `of` ("": all) to import packages below `forbidden`, except those below
// `except`. Paths within the module are relative to it. Tests may import anything.
type importRule struct {
	of, forbidden string
	except        []string
	why           string
}

// importRules is the one table of import rules. `make lint-rules` writes them into .golangci.yml.
var importRules = []importRule{
	{"backup", "restore", nil, "a backup does not depend on how it is restored"},
	{"backup", "membership", nil, "a backup changes no member"},
	{"restore", "membership", nil, "cmd connects the two"},
	{"membership", "backup", nil, "the backup before a change is a function that cmd passes"},
	{"membership", "restore", nil, "cmd connects the two"},
	{"", "membership/act", []string{"cmd", "membership/operate"}, "planning and judging execute nothing"},
	{"internal/plan", "backup", nil, "the engine does not know what its steps do"},
	{"internal/plan", "restore", nil, "the engine does not know what its steps do"},
	{"internal/plan", "membership", nil, "the engine does not know what its steps do"},
	{"internal/plan", "internal/host", nil, "the engine does not know what its steps do"},
	{"internal/host", "backup", nil, "how etcd runs on a machine does not depend on its backups"},
	{"internal/host", "restore", nil, "how etcd runs on a machine does not depend on who changes it"},
	{"internal/host", "membership", nil, "how etcd runs on a machine does not depend on who changes it"},
	{"internal/host", "go.etcd.io/etcd/client", nil, "detection does not connect to etcd"},
	{"backup/point", "backup/verify", nil, "a verification locates restore points"},
	{"backup/store", "backup", nil, "a store holds objects, not backups"},
	{"backup/repo", "backup/snapshot", nil, "a repository does not depend on how a snapshot is taken"},
	{"backup/dbfile", "backup/store", nil, "a database file is read the same wherever it came from"},
	{"", "cmd", nil, "programs are not libraries"},
	{"", "integration", []string{"integration"}, "the lab is for tests"},
	{
		"", "github.com/coreos/go-systemd/v22/dbus",
		[]string{"internal/host/setup", "integration"},
		"one package starts and stops units",
	},
	{"", "github.com/aws", []string{"backup/store", "integration"}, "one package uses S3"},
	{
		"", "go.etcd.io/bbolt",
		[]string{"backup/dbfile", "restore/datadir", "integration"},
		"one package reads etcd's file, one finishes it",
	},
	{
		"", "go.etcd.io/etcd/server",
		[]string{"backup/dbfile", "restore/datadir", "restore/survivor", "integration"},
		"etcd's server packages have no stable API",
	},
	{
		"", "go.etcd.io/etcd/etcdutl",
		[]string{"restore/datadir", "integration"},
		"one package builds data directories",
	},
	{"", "k8s.io", []string{"restore/kube", "integration"}, "only restore/kube knows Kubernetes"},
	{"", "sigs.k8s.io", []string{"restore/kube", "integration"}, "only restore/kube knows Kubernetes"},
	{
		"", "restore/kube",
		[]string{"restore/kube", "cmd/steward", "integration"},
		"backups and restores work for any etcd",
	},
	{"", "github.com/urfave/cli", []string{"cmd"}, "flags stay in the programs"},
	{"", "charm.land", []string{"internal/term/live"}, "one package draws live screens"},
	{"", "github.com/jedib0t", []string{"internal/term"}, "one package writes tables"},
}

// TestImports: no package imports what a rule forbids, and every rule applies to packages that exist.
func TestImports(t *testing.T) {
	all := packages(t)
	for _, r := range importRules {
		checkRule(t, r, all)
	}
}

// TestLinked: the daemon has no part of Kubernetes, and steward none of those that cost megabytes and run at
// every start.
func TestLinked(t *testing.T) {
	for program, forbidden := range map[string][]string{
		"cmd/stewardd": {"k8s.io/api", "k8s.io/apimachinery", "k8s.io/client-go", module + "restore/kube"},
		"cmd/steward": {
			"k8s.io/client-go/kubernetes", "k8s.io/client-go/discovery", "k8s.io/kubectl",
			module + "restore/kube/kubetest", "github.com/nicholas-fedor/shoutrrr",
		},
	} {
		out, err := exec.CommandContext(t.Context(), "go", "list", "-deps", module+program).Output()
		if err != nil {
			t.Fatalf("go list %s: %v", program, err)
		}
		for linked := range strings.FieldsSeq(string(out)) {
			for _, dir := range forbidden {
				if within(linked, dir) {
					t.Errorf("%s links %s", program, linked)
				}
			}
		}
	}
}

func checkRule(t *testing.T, r importRule, all []pkg) {
	t.Helper()
	of, forbidden := false, false
	excepted := map[string]bool{}
	for _, p := range all {
		of = of || within(p.name(), r.of)
		for _, x := range r.except {
			excepted[x] = excepted[x] || within(p.name(), x)
		}
		for _, imported := range append(p.Imports, p.TestImports...) {
			forbidden = forbidden || within(strings.TrimPrefix(imported, module), r.forbidden)
		}
		for _, imported := range p.Imports {
			if r.forbids(p.name(), strings.TrimPrefix(imported, module)) {
				t.Errorf("%s imports %s: %s", p.name(), imported, r.why)
			}
		}
	}
	if !of || !forbidden && r.forbidden != "cmd" {
		t.Errorf("the rule %q -> %q matches no package (any more)", r.of, r.forbidden)
	}
	for _, x := range r.except {
		if !excepted[x] {
			t.Errorf("the rule on %q excepts %q, which does not exist", r.forbidden, x)
		}
	}
}

// forbids reports whether the rule forbids an import. Packages below r.of may import each other.
func (r importRule) forbids(name, imported string) bool {
	if !within(name, r.of) || !within(imported, r.forbidden) {
		return false
	}
	for _, x := range r.except {
		if within(name, x) {
			return false
		}
	}
	return !within(imported, name) && (r.of == "" || !within(imported, r.of))
}

// within reports whether a package is dir or below it. All packages are within "".
func within(name, dir string) bool {
	return dir == "" || name == dir || strings.HasPrefix(name, dir+"/")
}
