package main

import (
	"bytes"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"etcd-steward/integration/controlplane"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/synthetic"
	"etcd-steward/internal/fail"
)

// A question is a command with the target for its requests.
type question struct {
	what, args string
	requests   float64
}

// answerCosts has one value for each round of one program, and the last answer.
type answerCosts struct {
	seconds, cpu, anonMB, requests, mb []float64
	answer                             string
}

// An asker has a generated repository, and an API server on its last state.
type asker struct {
	*synthetic.Server
	kubeconfig string
}

func (b *bench) serveHistory(nodes int, history, snapshotAge time.Duration) *synthetic.Server {
	shrunk := func(d time.Duration) time.Duration {
		return (d / time.Duration(b.shrink)).Truncate(time.Minute)
	}
	fmt.Fprintf(os.Stderr, "bench: preparing %v of %d nodes\n", shrunk(history), nodes/b.shrink)
	r, err := synthetic.Cached(b.Context(), synthetic.Options{
		Nodes: nodes / b.shrink, History: shrunk(history), SnapshotAge: shrunk(snapshotAge),
	})
	if err != nil {
		b.Fatalf("%v", err)
	}
	return r.Serve(b, storeDelay)
}

func (b *bench) newAsker(s *synthetic.Server) asker {
	p := controlplane.Start(b, controlplane.Options{APIOnly: true})
	p.KillAPIServers()
	p.Etcd.Kill(0)
	m := p.Etcd.Members[0]
	b.remove(m.DataDir)
	b.took(s.Command(lab.Path("bin/steward"), b.TempDir(), "restore", "data-dir", "--yes", "--data-dir", m.DataDir,
		"--name", m.Name, "--initial-cluster", m.Name+"="+m.PeerURL, "--initial-advertise-peer-urls", m.PeerURL))
	p.StartEtcd(b)
	p.StartAPIServers(b)
	return asker{s, p.Kubeconfig}
}

// ago is a time before the end of the history, which may have been generated long ago.
func ago(s *synthetic.Server, d time.Duration) string { return s.End.Add(-d).Format(time.RFC3339) }

func questionsTo(s *synthetic.Server) []question {
	const object = "configmap/settings -n team-1"
	return []question{
		{"`keys history` of one key", "keys history /registry/configmaps/team-1/settings", 700},
		{"`kube history` of one object", "kube history " + object, 700},
		{"`kube get` of one object", "kube get -o yaml " + object + " --to-time " + ago(s, 15*time.Minute), 600},
		{
			"preview of `kube apply --undo`",
			fmt.Sprintf("kube apply -n shop --undo --dry-run --to-revision %d", s.BeforeDeletion), 1300,
		},
		{"`kube history --deleted` of a day", "kube history --deleted --since " + ago(s, 24*time.Hour), 9000},
	}
}

// questions asks about 75 hours of 100 nodes.
func (b *bench) questions() {
	a := b.newAsker(b.serveHistory(100, 75*time.Hour, 3*time.Hour))
	b.compareAnswers(a, 0, questionsTo(a.Server))
}

// compareAnswers wants each answer to be that of the previous release.
func (b *bench) compareAnswers(a asker, anonLimit float64, all []question) {
	for _, q := range all {
		var ours, theirs answerCosts
		b.inTurn(func() { b.ask(a, "bin", q.args, &ours) }, func() { b.ask(a, previousPrograms, q.args, &theirs) })
		if ours.answer != theirs.answer {
			b.Fatalf("%s has printed:\n%s\nthe previous release:\n%s", q.args, ours.answer, theirs.answer)
		}
		if anonLimit > 0 { // the limits of requests are those of 100 nodes
			q.requests = 0
		}
		for _, c := range []struct {
			column, format string
			limit          float64
			ours, theirs   []float64
		}{
			{"Time", "%.1f s", 0, ours.seconds, theirs.seconds},
			{"CPU", "%.1f s", 1.1 * median(theirs.cpu), ours.cpu, theirs.cpu},
			{"Requests", "%.0f", q.requests, ours.requests, theirs.requests},
			{"Downloaded", "%.0f MB", 0, ours.mb, theirs.mb},
			{"Memory", "%.0f MB", anonLimit, ours.anonMB, theirs.anonMB},
		} {
			b.column = c.column
			b.cell(q.what, c.format, c.limit, median, c.ours)
			b.figures[len(b.figures)-1].detail += "; the previous release: " + list(c.theirs)
		}
	}
	b.column = ""
}

func ratios(a, b []float64) (all []float64) {
	for i := range a {
		all = append(all, a[i]/b[i])
	}
	return all
}

// questionsScale shows how the cost of a question follows the age and the size of the cluster.
func (b *bench) questionsScale() {
	young := b.serveHistory(100, 450*time.Minute, 3*time.Hour)
	old := b.serveHistory(100, 75*time.Hour, 3*time.Hour)
	for _, args := range []string{"keys history /registry/configmaps/team-1/settings", "kube history --deleted"} {
		var short, long answerCosts
		b.inTurn(
			func() { b.ask(asker{Server: young}, "bin", args+" --since "+ago(young, 2*time.Hour), &short) },
			func() { b.ask(asker{Server: old}, "bin", args+" --since "+ago(old, 2*time.Hour), &long) })
		b.ratioIn("MB", "`"+args+"` of two hours: the download with 75 hours stored, against 7.5", 1.5,
			"75 hours", long.mb, "7.5 hours", short.mb)
	}
	var edits answerCosts
	large := b.serveHistory(1000, 6*time.Hour, 6*time.Hour)
	b.inTurn(func() { b.ask(asker{Server: large}, "bin", "kube history -A --since "+ago(large, 2*time.Hour), &edits) })
	b.cell("memory at 1,000 nodes: `kube history -A` of two hours", "%.0f MB", 300, slices.Max, edits.anonMB)
}

// questionsLarge asks about 1,000 nodes, just before their next extra snapshot is due.
func (b *bench) questionsLarge() {
	a := b.newAsker(b.serveHistory(1000, 82*time.Minute, 82*time.Minute))
	b.compareAnswers(a, 300, append(questionsTo(a.Server), []question{
		{what: "`kube get all` of a namespace", args: "kube get all -n team-1 -o name"},
		{what: "`kube diff` of a namespace", args: fmt.Sprintf("kube diff %d newest -n shop", a.BeforeDeletion)},
		{what: "`keys get --keys-only` of all keys", args: "keys get --prefix --keys-only"},
		{what: "`kube census`", args: "kube census"},
	}...))
}

// ask runs one command of the programs in a directory.
func (b *bench) ask(a asker, programs, args string, c *answerCosts) {
	dir := b.TempDir()
	defer b.remove(dir)
	cmd := a.Command(lab.Path(programs+"/steward"), dir, strings.Fields(args)...)
	var answer bytes.Buffer
	cmd.Stdout, cmd.Env = &answer, append(cmd.Env, "KUBECONFIG="+a.kubeconfig)
	a.TakeTraffic()
	exit := fail.OK
	if strings.HasPrefix(args, "kube diff") { // it finds differences
		exit = fail.Wanting
	}
	seconds, anonMB := b.tookExiting(exit, cmd)
	traffic := a.TakeTraffic()
	c.seconds, c.anonMB, c.answer = append(c.seconds, seconds), append(c.anonMB, anonMB), answer.String()
	c.cpu = append(c.cpu, (cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()).Seconds())
	c.requests = append(c.requests, float64(traffic.Requests))
	c.mb = append(c.mb, float64(traffic.Received)/1e6)
}
