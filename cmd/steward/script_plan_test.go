package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"etcd-steward/backup/repo/object"
	"etcd-steward/cmd/internal/operation/plans"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/term"
)

const testKind = "test-files"

// fileKind is a kind of plan for the scripts. Its steps create files in the directory $WORLD, fail while a
// file <step>.sick exists, and hang while a file <step>.stuck exists.
type fileKind struct{ plans.Base }

func (fileKind) Owns(name string) bool { return name == testKind }

func (fileKind) Prepare(_ context.Context, j *plans.Joined) error {
	dir := os.Getenv("WORLD")
	j.Runner.Actions = plan.Actions{"file": {
		Do: func(ctx context.Context, t *plan.Task) error {
			if _, err := os.Stat(filepath.Join(dir, t.Step.Name+".stuck")); err == nil {
				<-ctx.Done()
				return ctx.Err()
			}
			if _, err := os.Stat(filepath.Join(dir, t.Step.Name+".sick")); err == nil {
				return fmt.Errorf("%s is sick", t.Step.Name)
			}
			return os.WriteFile(filepath.Join(dir, t.Step.Name), nil, 0o600)
		},
		Undo: func(_ context.Context, t *plan.Task) error {
			if err := os.Remove(filepath.Join(dir, t.Step.Name)); !errors.Is(err, os.ErrNotExist) {
				return err
			}
			return nil
		},
	}}
	return nil
}

// planner is a program for the scripts: `planner [--state-dir DIR] STEP...` opens a plan and prints its ID. A
// step is written as party/name[,final][,optional][<after...].
func planner() {
	runAlone(&command.Spec{Args: "STEP...", Run: openTestPlan})
}

func openTestPlan(ctx context.Context, s *command.Call) error {
	p, err := testPlan(s.Arguments)
	if err != nil {
		return err
	}
	all, err := plans.Open(ctx, s.Session)
	if err != nil {
		return err
	}
	r, err := all.Store.Runner(ctx, p, nil)
	if err != nil {
		return err
	}
	if err := r.Open(ctx, p); err != nil {
		return err
	}
	return s.Answer(p, func(page *term.Page) { page.Line("%s", p.ID) })
}

func testPlan(args []string) (*plan.Plan, error) {
	p := plan.Plan{
		Kind: testKind, Title: "make some files", Cluster: "cdf818194e3a8c32", Made: time.Now(),
		MadeBy: session.Hostname(), Warnings: []string{"files may be made"},
	}
	for _, arg := range args {
		arg, after, _ := strings.Cut(arg, "<")
		words := strings.Split(arg, ",")
		party, name, ok := strings.Cut(words[0], "/")
		if !ok {
			return nil, fail.New(fail.Usage, fmt.Errorf("%q is not a step", arg), "")
		}
		s := plan.Step{Name: name, Party: party, Action: "file", Text: "make the file " + name, State: name +
			" is there"}
		for _, word := range words[1:] {
			s.Final, s.Optional = s.Final || word == "final", s.Optional || word == "optional"
		}
		s.After = strings.FieldsFunc(after, func(r rune) bool { return r == '<' })
		p.Steps = append(p.Steps, s)
	}
	return plan.New(p)
}

// rewrite FILE KIND OLD NEW: changes text in a sealed document, with a valid checksum, as an attacker who
// knows the format can.
func cmdRewrite(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 4 {
		ts.Fatalf("usage: rewrite FILE KIND OLD NEW")
	}
	path := ts.MkAbs(args[0])
	doc, err := os.ReadFile(path)
	ts.Check(err)
	var body json.RawMessage
	ts.Check(object.Unseal(args[1], 2, doc, &body))
	changed := bytes.Replace(body, []byte(args[2]), []byte(args[3]), 1)
	if bytes.Equal(changed, body) {
		ts.Fatalf("%q is not in %s", args[2], body)
	}
	doc, err = object.Seal(args[1], 2, json.RawMessage(changed))
	ts.Check(err)
	ts.Check(os.WriteFile(path, doc, 0o600))
}
