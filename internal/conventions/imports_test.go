// Package conventions tests that the tree keeps to CONTRIBUTING.md and docs/develop/architecture.md: import
// rules, names, language, links. It has tests only.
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
var importRules = append(layerRules(), []importRule{
	{"cmd/internal", "cmd/steward", nil, "logic knows no flags or screens"},
	{"internal/host", "go.etcd.io/etcd/client", nil, "detection does not connect to etcd"},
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
		"", "github.com/urfave/cli",
		[]string{"cmd/stewardd", "cmd/steward/internal/command", "cmd/steward/internal/app"},
		"commands declare their flags through package command",
	},
	{"", "charm.land", []string{"internal/term/live"}, "one package draws live screens"},
	{"", "github.com/jedib0t", []string{"internal/term"}, "one package writes tables"},
}...)

// layers are the top directories, the lowest first.
var layers = []string{"internal", "backup", "membership", "restore", "cmd", "integration"}

func layerRules() (rules []importRule) {
	for i, lower := range layers {
		for _, higher := range layers[i+1:] {
			rules = append(rules, importRule{lower, higher, nil, "nothing imports a higher layer"})
		}
	}
	return rules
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
}

// TestIndirectImports: a rule sees through other packages, and every layer is kept from all higher ones.
func TestIndirectImports(t *testing.T) {
	graph := importGraph{
		"internal/host":  {"fmt", "internal/probe"},
		"internal/probe": {"go.etcd.io/etcd/client/v3"},
		"backup/repo":    {"internal/probe", "restore/kube"},
		"restore":        {"membership", "backup/store"},
	}
	for name, want := range map[string][]string{
		"internal/host":  {"internal/host", "internal/probe", "go.etcd.io/etcd/client/v3"},
		"backup/repo":    {"backup/repo", "restore/kube"},
		"internal/probe": nil,
		"restore":        nil,
	} {
		var got []string
		for _, r := range importRules {
			got = append(got, r.violation(graph, name)...)
		}
		if !slices.Equal(got, want) {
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
			if seen[imported] {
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
