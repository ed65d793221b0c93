package main

import (
	"context"
	"fmt"
	"html"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/planstore"
	"etcd-steward/backup/repo/retention"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/repotest"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/term"
)

var markup = regexp.MustCompile(`(?s)<style>.*</style>|<script>.*</script>|<[^>]*>`)

// awaitPage waits until the status page has all texts at once, and returns its text.
func (d *stewardd) awaitPage(name string, want ...string) (text string) {
	d.t.Helper()
	var body string
	lab.Eventually(d.t, time.Minute, "the page shows "+name, func() (err error) {
		var code int
		if code, body, err = d.get("/"); err != nil || code != http.StatusOK {
			return fmt.Errorf("%d, %w", code, err)
		}
		text = markup.ReplaceAllString(strings.ReplaceAll(body, "<wbr>", ""), " ")
		text = html.UnescapeString(strings.Join(strings.Fields(text), " "))
		for _, w := range want {
			if !strings.Contains(text, w) {
				return fmt.Errorf("no %q in: %s", w, text)
			}
		}
		return nil
	})
	if dir := os.Getenv("STEWARD_SCREENSHOTS"); dir != "" {
		if err := os.WriteFile(filepath.Join(dir, name+".html"), []byte(body), 0o644); err != nil {
			d.t.Fatal(err)
		}
	}
	return text
}

// TestPage checks that the status page shows a real cluster, its repository and a plan as they change, and
// that it still does when neither the store nor etcd answers.
func TestPage(t *testing.T) {
	r := newRig(t, lab.S3Options{})
	rp := r.repo("")
	d := r.start(settings{
		name: "a", schedule: yearly, changes: "enabled: true, flush: 1s", more: "  health: {interval: 1s}",
		top: "page: {fleet: true}",
	})
	d.awaitPage("backup", "Any moment · revisions", "0 gaps", "1 voter, 1 up", "leader", "of 2.0 GiB",
		"not measured", "steward recover", "logarithmic time axis",
		"no backup was ever verified", "steward backup verify",
		"shown by "+r.etcd.Endpoint(0))
	put, err := r.cli.Put(t.Context(), "after", "the snapshot")
	if err != nil {
		t.Fatal(err)
	}
	restorable := "You can restore revision " + term.Count(put.Header.Revision) + " snapshot"
	d.awaitPage("changes", restorable, "+ change log")

	newest, _ := r.catalog("").Newest()
	if err := r.repo("").Marks().PutDrill(t.Context(), coord.Drill{
		At: time.Now(), Host: "vault", OK: true, Seconds: 50, RestoreSeconds: 41, Snapshot: newest.ID,
	}); err != nil {
		t.Fatal(err)
	}
	k := retention.Keep{ID: newest.ID, At: time.Now(), Until: time.Now().AddDate(0, 0, 90), Note: "before 1.35"}
	signing := r.repo("").Trusting(repotest.NewHost(t, "m2").Policy())
	if err := retention.PutKeep(t.Context(), signing.Documents(), k); err != nil {
		t.Fatal(err)
	}
	if err := d.Signal(syscall.SIGHUP); err != nil { // it lists the repository again
		t.Fatal(err)
	}
	d.awaitPage("drill", "Snapshot "+string(newest.ID), "in about 41s measured by a drill", "passed drill on")
	d.awaitPage("lists", "Taken "+string(newest.ID), "backup list --all", "succeeded snapshot",
		"Kept Until "+string(newest.ID), k.Note)
	d.awaitPage("fleet", "1 of 1 cluster in need of attention", "warning main no backup was ever verified")

	p, err := plan.New(plan.Plan{
		Kind: "test", Title: "count", Cluster: fmt.Sprintf("%016x", put.Header.ClusterId), Made: time.Now(),
		MadeBy: "m1", Steps: []plan.Step{
			{Name: "one", Party: "m1", Action: "view", Text: "first step"},
			{Name: "two", Party: "m1", Action: "view", Text: "second step"},
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	begun, viewed, ended := make(chan string), make(chan bool), make(chan error, 1)
	runner, err := planstore.Open(rp, t.TempDir(), t.Logf).Runner(t.Context(), p, plan.Actions{"view": {
		Do: func(ctx context.Context, task *plan.Task) error {
			begun <- task.Step.Text
			select {
			case <-viewed:
			case <-ctx.Done():
			}
			return ctx.Err()
		},
	}})
	if err == nil {
		err = runner.Open(t.Context(), p)
	}
	if err != nil {
		t.Fatal(err)
	}
	go func() { ended <- runner.Run(t.Context(), p, "m1"); close(begun) }()
	steps := 0
	for step := range begun {
		d.awaitPage("plan", fmt.Sprintf("%d of 2 steps done", steps), "running m1 "+step, "plan status "+p.ID,
			"info plan "+p.ID+" is unfinished")
		steps++
		viewed <- true
	}
	if err := <-ended; err != nil || steps != 2 {
		t.Fatalf("%d steps, %v", steps, err)
	}
	d.awaitPage("finished", "findings Members checked")

	r.s3.Kill()
	r.etcd.Stop(0)
	r.noSecrets("the page", d.awaitPage("down", "No quorum", "not responding", restorable))
}
