package reconcile

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"etcd-steward/internal/term"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/converge"
	"etcd-steward/restore/kube/verify"
	"etcd-steward/restore/kube/vitals"
)

func TestTextIsBoundedAndBeginsWithTheCause(t *testing.T) {
	r := &verify.Result{Kinds: []vitals.Kind{{Kind: "Pod", Failed: 1000}}}
	for i := range 1000 {
		r.Nodes = append(r.Nodes, vitals.Node{Name: fmt.Sprint("node-", i), RestartKubelet: i == 999})
		r.Findings = append(r.Findings, converge.Finding{
			Check: "converged", State: converge.Failed, Component: converge.Workload,
			Message:  "symptom \x1b[2J",
			Object:   kube.Ref{Resource: "pods", Name: fmt.Sprint(i)},
			Evidence: []string{strings.Repeat("word ", 40)},
		})
	}
	r.Findings = append(r.Findings,
		converge.Finding{State: converge.Waiting, Component: converge.Scheduler, Message: "cause"})
	var final, log term.Page
	printVerifyReport(&final, r)
	new(verifyLog).Print(&log, r)
	for _, text := range []string{final.String(), log.String(), verifyLivePage(r, time.Minute)} {
		before, _, _ := strings.Cut(text, "symptom")
		if !strings.Contains(before, "cause") || strings.Count(text, "\n") > 60 ||
			regexp.MustCompile(`.{81}|\x1b`).MatchString(text) {
			t.Errorf("%.5000s", text)
		}
	}
	if !strings.Contains(final.String(), "node-999") {
		t.Error("the node that needs attention is cut off")
	}
}

func TestEventsReportOnlyChanges(t *testing.T) {
	var out strings.Builder
	events := newVerifyEvents(&out)
	for _, round := range [][]converge.Finding{
		{{State: converge.Waiting, Message: "1s"}},
		{{State: converge.Waiting, Message: "2s"}},
		{{State: converge.Failed}},
		nil,
	} {
		if err := events.Round(&verify.Result{Findings: round}); err != nil {
			t.Fatal(err)
		}
	}
	got := regexp.MustCompile(`\{"event":"(\w+)".*\n`).ReplaceAllString(out.String(), "$1 ")
	if got != "finding progress progress finding progress cleared progress " {
		t.Error(got)
	}
}
