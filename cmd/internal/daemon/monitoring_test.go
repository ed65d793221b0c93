package daemon

import (
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"testing"

	"etcd-steward/cmd/internal/daemon/page"
	"etcd-steward/cmd/internal/health"
	"etcd-steward/integration/monitoring"
)

// Parts of PromQL.
var (
	// notMetric matches functions, lists of labels, ranges, numbers, durations and keywords.
	notMetric = regexp.MustCompile(`\b(by|on|ignoring) \([^)]*\)|\w+\(|\[[^]]*\]|\b\d[\w.]*|` +
		`(^|[ (])(min|max|sum|and|or|unless|offset) `)
	selector = regexp.MustCompile(`([a-zA-Z_][\w:]*)(?:\{([^}]*)\})?`)
	matcher  = regexp.MustCompile(`(\w+)(?:=~|!~|!=|=)"([^"]*)"`)
)

// TestMonitoringMetrics checks that the rules and panels in docs/monitoring use only metrics, labels and
// kinds of findings that exist.
func TestMonitoringMetrics(t *testing.T) {
	labelsOf := map[string][]string{"up": {"job"}, "ALERTS": {"alertname", "alertstate", "cluster"}}
	for _, d := range descs {
		labelsOf[descName.FindStringSubmatch(d.String())[1]] = descLabels(d)
	}
	labelsOf["steward_changes_lag_seconds_bucket"] = labelsOf["steward_changes_lag_seconds"]
	var queries []string
	for _, r := range monitoring.Rules(t) {
		if queries = append(queries, r.Expr); r.Record != "" {
			level, _, _ := strings.Cut(r.Record, ":")
			labelsOf[r.Record] = strings.Split(level, "_")
		}
	}
	for _, q := range monitoring.Queries(t) {
		queries = append(queries, q.Expr)
	}
	for _, q := range queries {
		bare := notMetric.ReplaceAllString(notMetric.ReplaceAllString(q, " "), " ") // keywords share spaces
		selectors := selector.FindAllStringSubmatch(bare, -1)
		if len(selectors) == 0 {
			t.Errorf("%s: no metric found", q)
		}
		for _, s := range selectors {
			if labelsOf[s[1]] == nil {
				t.Errorf("%s: metric %s does not exist", q, s[1])
			}
			for _, m := range matcher.FindAllStringSubmatch(s[2], -1) {
				if !slices.Contains(labelsOf[s[1]], m[1]) {
					t.Errorf("%s: %s has no label %s", q, s[1], m[1])
				}
				if s[1] == "steward_health_findings" && m[1] == "kind" {
					checkKinds(t, m[2])
				}
			}
		}
	}
}

func checkKinds(t *testing.T, alternatives string) {
	t.Helper()
	for pattern := range strings.SplitSeq(alternatives, "|") {
		re := regexp.MustCompile("^" + pattern + "$")
		if !slices.ContainsFunc(health.Kinds, func(k health.Kind) bool { return re.MatchString(string(k)) }) {
			t.Errorf("no finding is of kind %s", pattern)
		}
	}
}

// TestAlertsFollowRows compares the kinds that the rules list with the rows of health.Kinds.
func TestAlertsFollowRows(t *testing.T) {
	listed := regexp.MustCompile(`kind[=!]~"([^"]*)"`)
	traitOf := map[string]health.Trait{
		"EtcdBackupWarning": health.TraitWarningAlerts, "EtcdCriticalFinding": health.TraitOwnAlert,
	}
	for _, r := range monitoring.Rules(t) {
		want, hasList := traitOf[r.Alert]
		if !hasList {
			continue
		}
		delete(traitOf, r.Alert)
		names := regexp.MustCompile("^(?:" + listed.FindStringSubmatch(r.Expr)[1] + ")$")
		for _, k := range health.Kinds {
			if names.MatchString(string(k)) != health.HasTrait(k, want) {
				t.Errorf("%s and the row of %s disagree", r.Alert, k)
			}
		}
	}
	if len(traitOf) > 0 {
		t.Errorf("no such rules: %v", traitOf)
	}
}

// TestRunbooksLeadWithRecover compares the alerts and their runbooks with the first advice of their findings.
func TestRunbooksLeadWithRecover(t *testing.T) {
	const command = "steward recover"
	alertOf := map[health.Kind]string{
		health.QuorumLost: "EtcdQuorumLost", health.Divergence: "EtcdDataDiffers",
		health.HistoryBreak: "EtcdHistoryBreak", health.AlarmCorrupt: "EtcdAlarmRaised",
		health.AlarmNoSpace: "EtcdAlarmRaised", "fault-tolerance": "EtcdNoFurtherFailure",
		"unreachable": "EtcdMemberDown",
	}
	runbook := func(alert string) string {
		_, text, _ := strings.Cut(string(monitoring.Read(t, "RUNBOOKS.md")), "\n## "+alert+"\n")
		text, _, _ = strings.Cut(text, "\n## ")
		return text
	}
	want, shared := map[string]bool{}, runbook("EtcdCriticalFinding")
	for _, k := range health.Kinds {
		switch recoverable := health.HasTrait(k, health.TraitRecoverable); {
		case alertOf[k] != "":
			want[alertOf[k]] = recoverable
		case recoverable != (strings.Contains(shared, "`"+string(k)+"`") && strings.Contains(shared, command)):
			t.Errorf("the runbook of EtcdCriticalFinding and the row of %s disagree", k)
		}
	}
	for _, r := range monitoring.Rules(t) {
		inSummary := strings.HasSuffix(r.Annotations["summary"], ": "+command)
		inRunbook := strings.Contains(runbook(r.Alert), "```sh\n"+command+"\n")
		if inSummary != want[r.Alert] || inRunbook != want[r.Alert] {
			t.Errorf("%s: recover is in the summary: %t, first in the runbook: %t; want %t", r.Alert, inSummary,
				inRunbook, want[r.Alert])
		}
	}
}

// TestRunbookLinks: every finding that raises an alert links to a section that the daemon serves.
func TestRunbookLinks(t *testing.T) {
	served := httptest.NewRecorder()
	page.RunbooksHandler().ServeHTTP(served, httptest.NewRequest(http.MethodGet, "/runbooks", nil))
	for kind := range ownRunbooks {
		if !slices.Contains(health.Kinds, kind) {
			t.Errorf("no finding is of kind %s", kind)
		}
	}
	for _, kind := range health.Kinds {
		for _, severity := range []health.Severity{health.Warning, health.Critical} {
			alert := runbookOf(health.Finding{Kind: kind, Severity: severity})
			hasAlert := severity == health.Critical || health.HasTrait(kind, health.TraitWarningAlerts)
			isServed := strings.Contains(served.Body.String(), `id="`+strings.ToLower(alert)+`"`)
			lacksOwn := health.HasTrait(kind, health.TraitOwnAlert) && ownRunbooks[kind] == ""
			if (hasAlert || alert != "") && !isServed || lacksOwn {
				t.Errorf("%s, %v: the runbook is %q", kind, severity, alert)
			}
		}
	}
}
