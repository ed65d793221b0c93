package powercut

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"etcd-steward/backup/planstore"
	"etcd-steward/backup/repo"
	"etcd-steward/internal/atomicfile"
	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/plan"
	"etcd-steward/restore/datadir"
)

const party = "m1"

// newRunner returns the real engine, with actions that swap directories by the calls of restore/cluster.
func newRunner(r *repo.Repo, root string) *plan.Runner {
	onDir := func(f func(dir, next string) error) func(context.Context, *plan.Task) error {
		return func(_ context.Context, t *plan.Task) error {
			dir := filepath.Join(root, strings.TrimPrefix(t.Step.Name, t.Step.Action+"-"))
			next, err := disk.SuccessorPath(dir, suffix)
			if err != nil {
				return err
			}
			return f(dir, next)
		}
	}
	return &plan.Runner{
		Board: r.Plans(plan.DocumentKind), Lock: planstore.NewLock(r.Store(), party, time.Minute),
		Machine: plan.Machine{ID: "guest", Host: party}, Dir: filepath.Join(root, "plans"),
		Actions: plan.Actions{
			"build":   {Do: onDir(buildSuccessor), Undo: onDir(removeSuccessor)},
			"replace": {Do: onDir(replaceDir), Undo: onDir(replaceBack)},
		},
	}
}

func buildSuccessor(_, next string) error {
	return errors.Join(writeData(next, "new"), datadir.Sync(next), atomicfile.SyncDir(filepath.Dir(next)))
}

func removeSuccessor(_, next string) error {
	return errors.Join(os.RemoveAll(next), atomicfile.SyncDir(filepath.Dir(next)))
}

func replaceDir(dir, next string) error {
	if disk.Exists(next) {
		if _, _, err := disk.SetAside(dir, suffix, disk.Accepted); err != nil {
			return err
		}
	}
	return disk.Succeed(dir, suffix)
}

func replaceBack(dir, _ string) error {
	placed, err := disk.Succeeded(dir, suffix)
	if err == nil && placed {
		err = disk.Withdraw(dir, suffix)
	}
	if err != nil {
		return err
	}
	return disk.BringBack(dir, suffix)
}

// runPlan opens a plan that replaces two data directories, runs it, and rolls it back.
func runPlan(w *worker) error {
	var steps []plan.Step
	for _, action := range []string{"build", "replace"} {
		for _, dir := range []string{plainDir, mountPoint} {
			name := action + "-" + dir
			steps = append(steps, plan.Step{Name: name, Party: party, Action: action, Text: name})
		}
	}
	steps = append(steps, plan.Step{Name: "last", Party: "m2", Action: "build", Text: "keep the plan open"})
	p := must(plan.New(plan.Plan{
		Kind: "test", Title: "swap", Cluster: "cdf818194e3a8c32", Made: time.Now(), MadeBy: party,
		Steps: steps,
	}))
	w.note(mark{Kind: planMade, Data: must(p.Encode())})
	r, _ := w.openMarked()
	runner := newRunner(r, guestDisk)
	runner.Hook = func(point string) {
		if strings.HasPrefix(point, "before do ") || strings.HasPrefix(point, "before undo ") {
			w.beginStep(strings.TrimPrefix(point, "before "))
		}
	}
	w.beginStep("open")
	if err := runner.Open(w.ctx, p); err != nil {
		return err
	}
	w.note(mark{Kind: acknowledged, Name: "open"})
	w.beginStep("run")
	if err := runner.Run(w.ctx, p, party); err != nil {
		return err
	}
	w.beginStep("rollback")
	_, err := runner.Rollback(w.ctx, p, party)
	return err
}

// findBegunSteps returns an error unless the journal has every action that has begun.
func (s *scene) findBegunSteps(p *plan.Plan) error {
	text, _ := os.ReadFile(filepath.Join(s.disk, "plans", p.ID, "journal-"+party+".log"))
	noted := map[string]bool{}
	for line := range strings.Lines(string(text)) {
		var l struct {
			What plan.Mark
			Step string
		}
		if _, body, _ := strings.Cut(line, " "); json.Unmarshal([]byte(body), &l) == nil {
			noted[map[plan.Mark]string{plan.Begun: "do ", plan.Undoing: "undo "}[l.What]+l.Step] = true
		}
	}
	for _, name := range s.past.named(stepBegins) {
		if strings.Contains(name, " ") && !noted[name] {
			return fmt.Errorf("%q has begun, but the journal has only:\n%s", name, text)
		}
	}
	return nil
}

func checkResume(s *scene) (string, error) {
	if s.past.has(stepBegins, "rollback") {
		return "", nil
	}
	return s.recoverPlan("resume", "new", func(r *plan.Runner, p *plan.Plan) error {
		return r.Run(s.ctx, p, party)
	})
}

func checkRollback(s *scene) (string, error) {
	return s.recoverPlan("rollback", "old", func(r *plan.Runner, p *plan.Plan) error {
		st, err := r.Rollback(s.ctx, p, party)
		if err == nil && st.Phase != plan.RolledBack {
			err = fmt.Errorf("the plan is %s", st.Phase)
		}
		return err
	})
}

// recoverPlan finishes the plan in one direction, and wants data of an age in both directories.
func (s *scene) recoverPlan(verb, age string, finish func(*plan.Runner, *plan.Plan) error) (string, error) {
	doc := s.past.last(planMade).Data
	if doc == nil {
		return "", nil
	}
	p, runner := new(plan.Plan), newRunner(s.openRepository(), s.disk)
	if err := json.Unmarshal(doc, p); err != nil {
		return "", err
	}
	if err := errors.Join(s.findOldData(), s.findBegunSteps(p)); err != nil {
		return "", err
	}
	warned := false
	runner.Say = func(line string) { warned = warned || strings.HasPrefix(line, "warning") }
	var err error
	if !s.past.has(acknowledged, "open") {
		err = runner.Open(s.ctx, p)
	}
	if err == nil {
		err = finish(runner, p)
	}
	if err != nil {
		return "", fmt.Errorf("%s: %w", verb, err)
	}
	if warned {
		return "", fmt.Errorf("%s: the journal is behind the store", verb)
	}
	for _, name := range []string{plainDir, mountPoint} {
		if !hasData(filepath.Join(s.disk, name), age) {
			return "", fmt.Errorf("after the %s, %s does not have the %s data", verb, name, age)
		}
	}
	return "ok: " + verb, s.findOldData()
}
