package kubedrill

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"

	"etcd-steward/integration/controlplane"
	"etcd-steward/integration/lab"
)

// A mistake is what a person types.
type mistake struct {
	name  string
	helm  bool
	typed []string
	// edit is listed without --deleted.
	edit bool
	// remedy is typed if steward cannot print the way on as a command.
	remedy string
	// rows is the number of commands in the list; 0 for any.
	rows int
}

const dropFinalizer = `kubectl patch -n NAME cm/settings --type merge -p '{"metadata":{"finalizers":null}}'`

var mistakes = []mistake{
	{name: "uninstall", helm: true, rows: 1, typed: []string{"helm uninstall NAME -n NAME"}},
	{name: "history", helm: true, rows: 1, typed: []string{"helm uninstall NAME -n NAME --keep-history"}},
	{name: "teardown", helm: true, typed: []string{"helm uninstall NAME -n NAME", "kubectl delete ns NAME"}},
	{name: "volumes", helm: true, typed: []string{"helm uninstall NAME -n NAME", "kubectl delete -n NAME pvc --all"}},
	{name: "namespace", helm: true, rows: 1, typed: []string{"kubectl delete ns NAME"}},
	{name: "reinstall", helm: true, remedy: "helm uninstall NAME -n NAME --wait", typed: []string{
		"helm uninstall NAME -n NAME --wait", "helm install NAME testdata/chart -n NAME --set password=other",
	}},
	{name: "files", typed: []string{"kubectl delete -f FILE"}},
	{name: "everything", typed: []string{"kubectl delete -n NAME deploy,svc,secret --all", "kubectl delete ns NAME"}},
	{name: "claim", typed: []string{
		"kubectl delete -n NAME pvc/data-db-1 --wait=false", "kubectl delete -n NAME pod/db-1 --wait=false",
	}},
	{name: "password", typed: []string{
		"kubectl delete -n NAME secret/login", "kubectl create -n NAME secret generic login --from-literal=password=x",
	}},
	{name: "image", helm: true, rows: 1, edit: true, typed: []string{"kubectl set image -n NAME deploy/web c=typo"}},
	{name: "finalizer", edit: true, typed: []string{dropFinalizer}},
}

// combined are the slow mistakes that only join or vary others.
var combined = []string{"history", "teardown", "volumes", "reinstall", "everything"}

// TestMistakes has one property: after a mistake and its printed undo, either the app is as it was, or the
// command has failed and named every difference. Then the printed way on must lead back, too.
func TestMistakes(t *testing.T) {
	lab.System(t)
	t.Parallel()
	r := newRig(t, controlplane.Options{Nodes: 1})
	random, rounds := rand.New(rand.NewPCG(lab.Seed(t), 0)), 1 //nolint:gosec // no secret
	if lab.Soaking() {
		rounds = 3
	}
	strategies := []string{
		"", "--set dbStrategy.type=OnDelete",
		"--set dbStrategy.type=RollingUpdate,dbStrategy.rollingUpdate.partition=1",
	}
	shift := random.IntN(len(strategies))
	for round := range rounds {
		for i, m := range mistakes {
			if slices.Contains(combined, m.name) && !lab.Soaking() {
				continue
			}
			strategy, byName := strategies[(shift+round+i)%len(strategies)], random.IntN(2) == 0
			if m.name == "claim" { // deleting the pod is itself what advances a rollout
				strategy = ""
			}
			r.run(fmt.Sprint(m.name, round), func(_ *testing.T, r *rig) {
				a := &app{rig: r, name: fmt.Sprint(m.name, round), helm: m.helm}
				a.install(strategy)
				a.undo(m, byName)
			})
		}
	}
	r.run("releases", func(_ *testing.T, r *rig) { undoReleases(r) })
}

var (
	printedUndo = regexp.MustCompile(`(?m)^ +undo(?: all)?: (.*)$`)
	printedWay  = regexp.MustCompile(`(?m)^ +(?:\d\. |next: |what they ran before: |or the \d+ .* burst: )?` +
		`((?:steward kube apply|kubectl (?:patch|delete|wait)) .*)$`)
)

// undo makes a mistake, and types the first undo in the list; or one that names only the namespace
// or the release.
func (a *app) undo(m mistake, byName bool) {
	t := a.t
	if !m.edit { // no controller would remove it
		a.shell(dropFinalizer)
	}
	before, from := a.content(), a.mark()+1
	for _, line := range m.typed {
		a.shell(strings.ReplaceAll(line, "FILE", a.manifests()))
	}
	controlplane.Eventually(t, "the mistake takes effect", func() error {
		if a.settle(); len(a.differences(before)) == 0 {
			return errors.New("nothing has changed")
		}
		return nil
	})
	a.settle()
	a.mark()
	list := "--deleted"
	if m.edit {
		list = "-n NAME"
	}
	rows := printedUndo.FindAllStringSubmatch(a.shell(fmt.Sprint("steward kube history --from-revision ", from, " ", list)).stdout, -1)
	if len(rows) == 0 || m.rows > 0 && len(rows) != m.rows {
		t.Fatalf("%d commands are listed", len(rows))
	}
	line := rows[0][1]
	switch {
	case byName && a.Get(t, "/api/v1/namespaces/"+a.name) == nil:
		line = "steward kube apply -n " + a.name
	case byName && m.helm && !m.edit && m.remedy == "":
		line = fmt.Sprintf("steward kube apply --release %[1]s -n %[1]s", a.name)
	}
	out, exit := a.try(line)
	differences := a.differences(before)
	if exit != 0 && len(differences) == 0 {
		t.Errorf("exit code %d, although all is back", exit)
	}
	for _, name := range differences {
		if exit == 0 {
			t.Errorf("exit code 0, but %s differs:\n was %s\n now %s", name, before[name], a.content()[name])
		}
		out.has(name)
	}
	if m.remedy != "" {
		a.shell(m.remedy)
		out, exit = a.try(line)
	}
	for tries := 0; exit != 0 && tries < 3; tries++ {
		for _, way := range printedWay.FindAllStringSubmatch(out.stdout+out.stderr, -1) {
			out, exit = a.try(way[1])
		}
	}
	if left := a.differences(before); exit != 0 || len(left) > 0 {
		t.Fatalf("after the printed way on: exit code %d, and %q differ", exit, left)
	}
	if m.helm {
		a.shell("helm upgrade NAME testdata/chart -n NAME --reuse-values --set image=v3")
		a.shell("helm rollback NAME 1 -n NAME")
	}
}

// try types a command that may fail, and agrees to its question.
func (a *app) try(line string) (applyOutput, int) {
	if strings.HasPrefix(line, "steward") && !slices.Contains(strings.Fields(line), "--yes") {
		line += " --yes"
	}
	out, exit := applyTry(a.rig, line)
	if strings.HasPrefix(line, "steward") {
		a.settle()
	}
	return out, exit
}
