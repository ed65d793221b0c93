package apply

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"etcd-steward/integration/forge"
	"etcd-steward/integration/kubetest"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/hint"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/api"
	"etcd-steward/restore/kube/converge"
)

func noCommand(string, kube.Ref) hint.Text { return hint.Plain("") }

// A fieldLife has the values of one field in the backup, before the write, after it, and at the end. An empty
// one is absent.
type fieldLife struct{ path, want, live, written, now string }

// randomLife returns a field that a mistake, the server and a controller may each have set or removed.
func randomLife(random *rand.Rand, path string) fieldLife {
	pick := func(usual string, others ...string) string {
		if random.IntN(3) > 0 {
			return usual
		}
		return others[random.IntN(len(others))]
	}
	l := fieldLife{path: path, want: pick("old", "")}
	l.live, l.written = pick(l.want, "mistake", ""), pick(l.want, l.want, "admitted")
	l.now = pick(l.written, l.written, l.live, "answer", "")
	return l
}

func objectOf(kind string, lives []fieldLife, value func(fieldLife) string) *object {
	u := kubetest.Parse("{apiVersion: v1, kind: " + kind + ", metadata: {name: a}}")[0]
	for _, l := range lives {
		if v := value(l); v != "" {
			_ = unstructured.SetNestedField(u.Object, v, strings.Split(l.path, ".")...)
		}
	}
	return u
}

// TestLostWrites has the rule for changes after a write, on values instead of differences.
func TestLostWrites(t *testing.T) {
	random, failures := rand.New(rand.NewPCG(lab.Seed(t), 0)), 0
	const rounds = 3000
	for range rounds {
		kind := []string{"Secret", "ConfigMap", "Gadget"}[random.IntN(3)]
		action, autoscaled := []Action{Created, Changed}[random.IntN(2)], random.IntN(2) == 0
		var lives []fieldLife
		var want []string
		for _, path := range []string{
			"binaryData.a", "data.a", "data.ab", "database", "metadata.labels.a", "spec.claimRef.uid", "spec.replicas",
			"spec.size", "spec.sizes", "status.phase",
		} {
			l := randomLife(random, path)
			isData := kind != "Gadget" && strings.Contains(strings.ToLower(path), "data.") && path[0] != 'm'
			wasToChange := action == Changed && l.live != l.written &&
				(l.written == l.want || l.now == l.live)
			belongsToOthers := path == "status.phase" || path == "spec.claimRef.uid" || path == "spec.replicas" && autoscaled
			lives = append(lives, l)
			if l.now != l.written && (isData || wasToChange && !belongsToOthers) {
				want = append(want, path)
			}
		}
		p := &Plan{Options: Options{Command: noCommand}}
		it := &Item{Object: kube.Ref{Resource: strings.ToLower(kind) + "s"}, Action: action}
		it.want = objectOf(kind, lives, func(l fieldLife) string { return l.want })
		it.written = objectOf(kind, lives, func(l fieldLife) string { return l.written })
		if action == Changed {
			it.live = objectOf(kind, lives, func(l fieldLife) string { return l.live })
			it.Fields = p.differences(it.live, it.written)
		}
		p.compareItem(it, objectOf(kind, lives, func(l fieldLife) string { return l.now }), autoscaled)
		var got []string
		if it.Outcome == Differs {
			failures++
			for _, f := range it.Fields {
				got = append(got, f.Path)
			}
		}
		if !slices.Equal(got, want) {
			t.Fatalf("%s %s, autoscaled %t: lost %q, want %q\n%q", action, kind, autoscaled, got, want, lives)
		}
	}
	if failures < rounds/10 || failures > rounds*9/10 {
		t.Errorf("%d of %d writes were lost: one verdict is hardly tested", failures, rounds)
	}
}

func TestLossesInListsAndRecords(t *testing.T) {
	const record = "sh.helm.release.v1.web.v1"
	for _, c := range []struct {
		name, live, written, now string
		lost                     bool
	}{
		{"a", "spec: {c: []}", "spec: {c: [{name: a, v: 1}]}", "spec: {c: [{name: a, v: 1, default: 1}]}", false},
		{"a", "spec: {c: []}", "spec: {c: [{name: a, v: 1}]}", "spec: {c: [{name: a, v: 2}]}", true},
		{"a", "spec: {c: [{name: a, v: 0}]}", "spec: {c: [{name: a, v: 1}]}", "spec: {c: []}", true},
		{"a", "spec: {c: [{name: a, v: 0}]}", "spec: {c: [{name: a, v: 1}]}", "spec: {c: [{name: b}, {name: a, v: 1}]}", false},
		{"a", "spec: {c: [{name: a}]}", "spec: {c: []}", "spec: {c: [{name: a, v: 2}]}", true},
		{"a", "", "data: {tls.key: a}", "data: {tls.key: b}", true},
		{record, "", "data: {a: a}, metadata: {labels: {status: deployed}}", "metadata: {labels: {status: superseded}}", false},
		{record, "", "data: {a: a}, metadata: {labels: {status: deployed}}", "metadata: {labels: {status: uninstalled}}", true},
	} {
		parse := func(fields string) *object { return kubetest.Parse("{kind: ConfigMap, " + fields + "}")[0] }
		p := &Plan{}
		it := &Item{Object: kube.Ref{Resource: "configmaps", Name: c.name}, Action: Changed}
		it.live, it.want, it.written = parse(c.live), parse(c.written), parse(c.written)
		it.Fields = p.differences(it.live, it.written)
		if lost := p.lostFields(it, parse(c.now), false); len(lost) > 0 != c.lost {
			t.Errorf("%+v: lost %v", c, lost)
		}
	}
}

// TestUndoAnswersForAnEarlierRun has a Secret that an interrupted undo has created.
func TestUndoAnswersForAnEarlierRun(t *testing.T) {
	it := &Item{Object: kube.Ref{Resource: "secrets"}, Action: Unchanged, ifMissing: true}
	it.uid, it.live = "first", kubetest.Parse("{kind: Secret, metadata: {uid: second}, data: {a: a}}")[0]
	p := &Plan{Options: Options{Undo: true, OnlyMissing: true, Command: noCommand}}
	p.compareItem(it, kubetest.Parse("{kind: Secret, data: {a: b}}")[0], false)
	if it.Outcome != Differs {
		t.Errorf("got %+v", it)
	}
}

// TestWaitGivesControllersAMoment has an operator that overwrites a Secret a second after it has converged.
// The manager from the backup owns the field too, as it does if the operator precedes handBack.
func TestWaitGivesControllersAMoment(t *testing.T) {
	t.Parallel()
	const manager = `{manager: %s, operation: Update, time: "%d-01-01T00:00:00Z", fieldsType: FieldsV1,
  fieldsV1: {"f:data": {"f:key": {}}}}`
	secret := func(value, managers string) *object {
		return kubetest.Parse("{apiVersion: v1, kind: Secret, metadata: {name: a, managedFields: [" + managers +
			"]}, data: {key: " + value + "}}")[0]
	}
	author, answers := fmt.Sprintf(manager, "author", 2020), time.Now().Add(time.Second)
	old, third := secret("old", author), secret("third", author+", "+fmt.Sprintf(manager, "operator", 2021))
	p := planOfSecret(t, old, func() *object {
		if time.Now().After(answers) {
			return third
		}
		return old
	})
	open, err := p.Wait(t.Context(), time.Minute, func([]converge.Finding) {})
	if err != nil || len(open) != 1 || open[0].Message != "was overwritten by operator" {
		t.Errorf("got %+v, %v", open, err)
	}
}

// TestAdmissionOfTheHandBack has a webhook that changes a Secret only in updates. Its work must not hide what
// a controller wrote before.
func TestAdmissionOfTheHandBack(t *testing.T) {
	secret := func(data string) *object {
		return kubetest.Parse("{apiVersion: v1, kind: Secret, metadata: {name: a}, data: {" + data + "}}")[0]
	}
	for data, want := range map[string]Outcome{"key: old": "", "key: third": Differs} {
		p := planOfSecret(t, secret("key: old"), func() *object { return secret(data + ", stamp: a") })
		err := errors.Join(p.patchOwnership(t.Context(), p.Items[0], secret(data), nil),
			p.Compare(t.Context()))
		if got := p.Items[0].Outcome; err != nil || got != want {
			t.Errorf("%s: got %q, %v", data, got, err)
		}
	}
}

// planOfSecret returns a plan that has created a Secret, on a server that answers every request with now.
func planOfSecret(t *testing.T, written *object, now func() *object) *Plan {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_, _ = w.Write(forge.Must(now().MarshalJSON()))
	}))
	t.Cleanup(server.Close)
	config := filepath.Join(t.TempDir(), "config")
	if err := os.WriteFile(config, fmt.Appendf(nil, `{current-context: c, contexts: [{name: c, context: {cluster: c}}],
  clusters: [{name: c, cluster: {server: %q}}]}`, server.URL), 0o600); err != nil {
		t.Fatal(err)
	}
	secrets := builtIn("", "Secret", true)
	it := &Item{Object: secrets.Ref("n", "a"), of: secrets, Action: Created}
	it.stored, it.want, it.written = written, written, written
	client := forge.Must(api.Connect(api.Options{Kubeconfig: config}))
	return &Plan{Options: Options{Client: client, Command: noCommand}, Items: []*Item{it}}
}
