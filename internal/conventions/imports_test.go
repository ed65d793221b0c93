// Package conventions tests that the tree keeps to CONTRIBUTING.md and docs/develop/architecture.md: import
// rules, sizes, names, language, links. It has tests only.
package conventions

import (
	"os/exec"
	"slices"
	"strings"
	"testing"
)

// importRule forbids packages below `of` ("": all) to import packages below `forbidden`, except those below
// `except`. If `of` is set, that includes imports through other packages of this module. Paths within the
// module are relative to it. Tests may import anything.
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
	{"", "membership/change", []string{"cmd", "membership/change"}, "planning and judging execute nothing"},
	// internal/backup is the unexported part of backup: Go would hide backup/internal from restore and cmd.
	// The other two exceptions are explained at ties.
	{"internal", "backup", []string{"internal/backup", "cmd/internal/config"}, "internal imports no domain"},
	{"internal", "restore", nil, "internal imports no domain"},
	{"internal", "membership", []string{"internal/probe"}, "internal imports no domain"},
	{"internal/plan", "internal/host", nil, "the engine does not know what its steps do"},
	{"internal/host", "go.etcd.io/etcd/client", nil, "detection does not connect to etcd"},
	{"backup/point", "backup/verify", nil, "a verification locates restore points"},
	{"backup/store", "backup", nil, "a store holds objects, not backups"},
	{"backup/repo", "backup/snapshot", nil, "a repository does not depend on how a snapshot is taken"},
	{"backup/dbfile", "backup/store", nil, "a database file is read the same wherever it came from"},
	{"", "cmd", []string{"cmd"}, "programs are not libraries"},
	{"cmd/internal", "cmd/steward", nil, "logic knows no flags or screens"},
	{"", "integration", []string{"integration"}, "the lab is for tests"},
	{
		"", "github.com/coreos/go-systemd/v22/dbus",
		[]string{"internal/host/control", "integration"},
		"one package starts and stops units",
	},
	{"", "github.com/aws", []string{"backup/store", "integration"}, "one package uses S3"},
	{"", "github.com/Azure", []string{"backup/store", "integration"}, "one package uses Azure"},
	{
		"", "go.etcd.io/bbolt",
		[]string{"backup/dbfile", "restore/datadir", "restore/survivor/salvage", "integration"},
		"one package reads etcd's file, one finishes it, and one makes a new one of a damaged one",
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
	{
		"", "k8s.io",
		[]string{"restore/kube", "cmd/internal/health/diagnosis", "integration"},
		"only restore/kube knows Kubernetes, and one package its container runtime",
	},
	{"", "sigs.k8s.io", []string{"restore/kube", "integration"}, "only restore/kube knows Kubernetes"},
	{
		"", "restore/kube",
		[]string{"restore/kube", "cmd/steward", "cmd/internal/keys", "cmd/internal/restore", "integration"},
		"backups and restores work for any etcd",
	},
	{
		"", "github.com/urfave/cli",
		[]string{"cmd/stewardd", "cmd/steward/internal/command", "cmd/steward/internal/app"},
		"commands declare their flags through package command",
	},
	{"", "charm.land", []string{"internal/term/live"}, "one package draws live screens"},
	{"", "github.com/jedib0t", []string{"internal/term"}, "one package writes tables"},
}

// A tie is one package's import of another.
type tie struct{ from, to string }

// ties are the imports that the rules do not follow.
var ties = []tie{
	// A survey counts votes as plans do.
	{"internal/probe", "membership/quorum"},
	// The released API of membership has config.Cluster and host.ClientTLS, and the methods of config.Cluster
	// return types of backup. TestGoAPI refuses to move any of them, even behind an alias.
	{"membership/change", "cmd/internal/config"},
	{"membership/pki/check", "cmd/internal/config"},
	// These find the daemon's certificates and etcd's endpoints as the daemon does.
	{"membership/pki/certfile", "cmd/internal/config"},
	{"membership/pki/rollout", "cmd/internal/config"},
}

// An importGraph has the imports of each package of this module.
type importGraph map[string][]string

// TestImports: no package imports what a rule forbids, and every rule applies to packages that exist.
func TestImports(t *testing.T) {
	all, graph := packages(t), importGraph{}
	for _, p := range all {
		for _, imported := range p.Imports {
			graph[p.name()] = append(graph[p.name()], strings.TrimPrefix(imported, module))
		}
	}
	for _, r := range importRules {
		checkRule(t, r, all, graph)
	}
	for _, x := range ties {
		if !slices.Contains(graph[x.from], x.to) {
			t.Errorf("%s no longer imports %s: remove the tie", x.from, x.to)
		}
	}
}

// TestIndirectImports: a rule sees through other packages, and a tie excuses no further import.
func TestIndirectImports(t *testing.T) {
	rule, graph := importRule{of: "membership", forbidden: "backup"}, importGraph{
		"membership/change":   {"fmt", "cmd/internal/config"},
		"membership/change":   {"cmd/internal/config"},
		"cmd/internal/config": {"backup/store"},
	}
	for name, want := range map[string][]string{
		"membership/change":   {"membership/change", "cmd/internal/config", "backup/store"},
		"membership/change":   nil,
		"cmd/internal/config": nil,
	} {
		if got := rule.violation(graph, name); !slices.Equal(got, want) {
			t.Errorf("%s: got %q, want %q", name, got, want)
		}
	}
}

// TestLinked: the daemon has no part of Kubernetes, and steward none of those that cost megabytes and run at
// every start.
func TestLinked(t *testing.T) {
	for program, forbidden := range map[string][]string{
		"cmd/stewardd": {"k8s.io/api", "k8s.io/apimachinery", "k8s.io/client-go", module + "restore/kube"},
		"cmd/steward": {
			"k8s.io/client-go/kubernetes", "k8s.io/client-go/discovery", "k8s.io/kubectl",
			module + "integration/kubetest", "github.com/nicholas-fedor/shoutrrr",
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

func checkRule(t *testing.T, r importRule, all []pkg, graph importGraph) {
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
		if chain := r.violation(graph, p.name()); chain != nil {
			t.Errorf("%s: %s", strings.Join(chain, " imports "), r.why)
		}
	}
	if !of || !forbidden {
		t.Errorf("the rule %q -> %q matches no package (any more)", r.of, r.forbidden)
	}
	for _, x := range r.except {
		if !excepted[x] {
			t.Errorf("the rule on %q excepts %q, which does not exist", r.forbidden, x)
		}
	}
}

// violation returns the shortest chain of imports by which a package breaks the rule; nil if there is none.
func (r importRule) violation(graph importGraph, name string) []string {
	seen := map[string]bool{}
	for queue := [][]string{{name}}; len(queue) > 0; queue = queue[1:] {
		last := queue[0][len(queue[0])-1]
		for _, imported := range graph[last] {
			if seen[imported] || slices.Contains(ties, tie{last, imported}) {
				continue
			}
			seen[imported] = true
			chain := append(slices.Clone(queue[0]), imported)
			if r.forbids(name, imported) {
				return chain
			}
			if r.of != "" && within(name, r.of) {
				queue = append(queue, chain)
			}
		}
	}
	return nil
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
