package main

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"etcd-steward/integration/forge"
	"etcd-steward/integration/lab"
)

// TestListsNameTests: a test that is renamed must not drop out of its tier unnoticed.
func TestListsNameTests(t *testing.T) {
	existing := testList{}
	for _, p := range forge.Must(listPackages(t.Context(), lab.Root(), []string{allPackages})) {
		for _, f := range p.functions {
			existing[f.dir] = append(existing[f.dir], f.name)
		}
	}
	for _, list := range []testList{mainTests, guardTests, waitingTests, portableTests, raceTests} {
		for dir, names := range list {
			if existing[dir] == nil {
				t.Errorf("%s has no tests", dir)
			}
			for _, name := range names {
				if !slices.Contains(existing[dir], name) {
					t.Errorf("%s has no %s", dir, name)
				}
			}
		}
	}
}

var (
	scheduledPart = regexp.MustCompile(`(?m)^ +- ([a-z-]+)(?: SHARD=(\S+))?$`)
	soakTrees     = regexp.MustCompile(`(?m)^SOAK_TREES = \$\(addprefix soak-,(.+)\)$`)
	soakOthers    = regexp.MustCompile(`(?m)^(?:SOAK_PARTS =|soak:) \$\(\w+\) ([a-z -]+)`)
)

// TestSoakIsScheduled: each test of each part of `make soak` is in exactly one job of the workflow.
func TestSoakIsScheduled(t *testing.T) {
	workflow := string(forge.Must(os.ReadFile(lab.Path(".github/workflows/soak.yml"))))
	shards := map[string][]shard{}
	for _, m := range scheduledPart.FindAllStringSubmatch(workflow, -1) {
		var s shard
		if m[2] != "" {
			must(t, s.parse(m[2]))
		}
		shards[m[1]] = append(shards[m[1]], s)
	}
	parts := soakParts()
	if len(parts) != len(shards) {
		t.Errorf("the Makefile has %v, but the workflow %v", parts, shards)
	}
	for _, part := range parts {
		for position := range 1000 {
			jobs := 0
			for _, s := range shards[part] {
				if s.includes(position) {
					jobs++
				}
			}
			if jobs != 1 {
				t.Fatalf("%d jobs run test number %d of %s", jobs, position, part)
			}
		}
	}
}

func soakParts() (parts []string) {
	makefile := string(forge.Must(os.ReadFile(lab.Path("Makefile"))))
	for tree := range strings.FieldsSeq(soakTrees.FindStringSubmatch(makefile)[1]) {
		parts = append(parts, "soak-"+tree)
	}
	for _, m := range soakOthers.FindAllStringSubmatch(makefile, -1) {
		parts = append(parts, strings.Fields(m[1])...)
	}
	return parts
}
