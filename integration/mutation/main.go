// Command mutation measures whether the tests of the pure packages notice a wrong program. It draws mutants
// by a seed, runs the short tests of each mutant's package, and lists the mutants that survive. It never
// changes the tree. See docs/develop/testing.md.
//
// It mutates the rules for quorums, restore points, retention, timelines and recovery, and the transitions of
// plans.
//
// A mutant negates or moves a comparison, swaps an operator or a word, adds 1 to a number, or
// disables an if. Or it removes a negation, an assignment, a call, a field or an entry of a table.
//
// Every place is equally likely. A mutant that does not compile is replaced by the next. One that makes no
// difference to any caller still counts as a survivor. One that loops is killed after 30 s of CPU time, and
// is listed: there is no timeout that a busy machine could reach.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
)

// A subject is code to mutate: the files of one package that match a pattern.
type subject struct {
	name, pattern string
	functions     []string // nil means all of the code
	tests         string   // a pattern for `go test -run`
	// skip names tests that alone would come near the limit on CPU time.
	skip string
	// files narrows the pattern to some base names; nil means all.
	files []string
	// floor is set for a large subject that is far from the wanted share. Its mutants are drawn and judged
	// apart, so that they neither crowd the others out nor lower their bound.
	floor int
}

var subjects = []subject{
	{name: "quorum", pattern: "membership/quorum/*.go"},
	{name: "cover", pattern: "backup/changelog/*.go", files: []string{"cover.go", "moment.go", "windows.go"}},
	{
		name: "retention", pattern: "backup/repo/retention/*.go",
		files: []string{"apply.go", "guard.go", "moments.go", "policy.go"},
	},
	{
		name: "timeline", pattern: "backup/repo/*.go", tests: "Timeline",
		functions: []string{"NextTimeline", "CutOf", "NewestOf", "newest", "compareProgress"},
	},
	{name: "continuity", pattern: "backup/timeline/*.go", files: []string{"continuity.go", "continuity_snapshot.go"}},
	{name: "inventory", pattern: "backup/timeline/inventory*.go"},
	{
		name: "history", pattern: "backup/timeline/*.go", floor: 30,
		files: []string{"clusters.go", "history_judge.go", "history_read.go", "rollback.go"},
	},
	{
		name: "recovery", pattern: "cmd/internal/recovery/*.go", floor: 30,
		skip: "^TestInterleavings(NeedEachSafeguard)?$",
	},
	{name: "plan table", pattern: "internal/plan/transition.go", tests: "Transitions"},
}

// wanted is the share of mutants that the tests must kill, in percent.
const wanted = 95

func main() {
	seed := flag.Uint64("seed", rand.Uint64N(1e6), "chooses the mutants")
	count := flag.Int("n", 200, "how many mutants to test")
	only := flag.String("only", "", "test only the drawn mutants whose description contains this text")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	err := measure(ctx, *seed, *count, *only)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "mutation:", err)
		os.Exit(1)
	}
}

func measure(ctx context.Context, seed uint64, count int, only string) error {
	fmt.Printf("seed %d\n", seed)
	drawn, err := draw(subjects, seed)
	if err != nil {
		return err
	}
	for _, s := range subjects {
		if err := s.checkPasses(ctx); err != nil {
			return err
		}
	}
	tested, dead := map[string]int{}, map[string]int{}
	for _, d := range drawn {
		group, limit := d.subject.group(count)
		if tested[group] == limit || !strings.Contains(d.String(), only) {
			continue
		}
		result, err := d.subject.try(ctx, d.mutant)
		if err != nil {
			return err
		}
		for _, name := range slices.Compact([]string{group, d.subject.name}) {
			if result != invalid {
				tested[name]++
			}
			if result == killed || result == hung {
				dead[name]++
			}
		}
		switch result {
		case survived:
			fmt.Println("survived:", d.mutant)
		case hung:
			fmt.Println("killed by the limit on CPU time:", d.mutant)
		}
	}
	return report(tested, dead)
}

// group returns the name under which a subject's mutants are judged, and how many of that group are tested.
func (s subject) group(count int) (name string, limit int) {
	if s.floor > 0 {
		return s.name, max(1, count/4)
	}
	return "all", count
}

func report(tested, dead map[string]int) (err error) {
	if len(tested) == 0 {
		return errors.New("no mutant was tested")
	}
	for _, s := range append(slices.Clone(subjects), subject{name: "all", floor: wanted}) {
		fmt.Printf("%-10s %3d of %3d killed\n", s.name, dead[s.name], tested[s.name])
		if 100*dead[s.name] < s.floor*tested[s.name] {
			err = errors.Join(err, fmt.Errorf("%s: the tests killed fewer than %d%% of the mutants", s.name, s.floor))
		}
	}
	return err
}

type candidate struct {
	mutant
	subject subject
}

// draw returns all mutants in a random order. Each is as likely to come first as any other, so a subject's
// share is that of its code.
func draw(subjects []subject, seed uint64) (all []candidate, _ error) {
	for _, s := range subjects {
		files, err := filepath.Glob(s.pattern)
		if err != nil {
			return nil, err
		}
		before := len(all)
		for _, file := range files {
			isLeftOut := s.files != nil && !slices.Contains(s.files, filepath.Base(file))
			if isLeftOut || strings.HasSuffix(file, "_test.go") {
				continue
			}
			source, err := os.ReadFile(file)
			if err != nil {
				return nil, err
			}
			mutants, err := mutantsOf(file, source, s.functions)
			if err != nil {
				return nil, err
			}
			for _, m := range mutants {
				all = append(all, candidate{m, s})
			}
		}
		if len(all) == before {
			return nil, fmt.Errorf("%s has no code to mutate; run this at the top of the tree", s.pattern)
		}
	}
	rand.New(rand.NewPCG(seed, 0)).Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	return all, nil
}
