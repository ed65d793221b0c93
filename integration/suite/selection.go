package main

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// A selection is the requested tests of one package in one tier.
type selection struct {
	tier    tier
	pkg     *testPackage
	program string
	tests   []string
}

// A shard is one of several parts of the tests, for hosts that share the work. The zero value is all tests.
type shard struct{ number, count int }

func (s *shard) parse(text string) error {
	number, count, _ := strings.Cut(text, "/")
	s.number, _ = strconv.Atoi(number)
	s.count, _ = strconv.Atoi(count)
	if s.number < 1 || s.number > s.count {
		return errors.New("want a part and the number of parts, such as 2/8")
	}
	return nil
}

// includes deals the tests out in turn, since neighbours tend to take equally long.
func (s shard) includes(position int) bool { return s.count == 0 || position%s.count == s.number-1 }

// selectTests returns the requested tests, tier by tier.
func selectTests(ctx context.Context, root string, req request) ([]*selection, error) {
	only, err := regexp.Compile(req.only)
	if err != nil {
		return nil, err
	}
	packages, err := listPackages(ctx, root, req.patterns)
	if err != nil {
		return nil, err
	}
	var selected []*selection
	position := 0
	for _, name := range slices.Concat(req.first, req.tiers) {
		t, err := findTier(name)
		if err != nil {
			return nil, err
		}
		for _, p := range packages {
			s := &selection{tier: t, pkg: p, program: t.build.program(root, p)}
			for _, f := range p.functions {
				if !p.isRequested() || !t.includes(f) || !only.MatchString(f.name) {
					continue
				}
				if req.shard.includes(position) {
					s.tests = append(s.tests, f.name)
				}
				position++
			}
			if len(s.tests) > 0 {
				selected = append(selected, s)
			}
		}
	}
	if len(selected) == 0 {
		return nil, fmt.Errorf("no test in %s matches %q (tiers: %s)%s", strings.Join(req.patterns, " "),
			req.only, strings.Join(slices.Concat(req.first, req.tiers), ", "), commandsFor(packages, only))
	}
	return selected, nil
}

// commandsFor returns lines with the commands that run the first matching tests, wherever those are.
func commandsFor(packages []*testPackage, only *regexp.Regexp) string {
	const most = 5
	var lines []string
	for _, p := range packages {
		for _, f := range p.functions {
			target := "test" // with PKG or RUN, it includes all tiers without root
			if f.marked {
				target = "test-system"
			}
			command := fmt.Sprintf("\n  try: make %s PKG=./%s", target, f.dir)
			switch {
			case only.String() == "" && p.isRequested():
				lines = append(lines, command)
			case only.String() != "" && only.MatchString(f.name):
				lines = append(lines, command+" RUN="+f.name)
			}
		}
	}
	slices.Sort(lines)
	lines = slices.Compact(lines)
	return strings.Join(lines[:min(most, len(lines))], "")
}
