package verify

import (
	"fmt"
	"strings"
	"testing"

	"etcd-steward/integration/kubetest"
	"etcd-steward/restore/kube"
)

const operated = "ownerReferences: [{apiVersion: example.com/v1, kind: DB, name: db, uid: db, controller: true}]"

// verdicts has a line for each finding: its state, its object's name and its advice.
func verdicts(s *sweep) string {
	var lines []string
	for _, f := range s.findings {
		lines = append(lines, strings.TrimSpace(fmt.Sprint(f.State, " ", f.Object.Name, " ", f.Next)))
	}
	return strings.Join(lines, "\n")
}

func TestRoutineWritesAreNotUndone(t *testing.T) {
	// set returns an object in which a manager has set one field.
	set := func(manager, parent, field, value, meta string) string {
		return fmt.Sprintf(`%[2]s: {%[3]s: %[4]s}, metadata: {managedFields: [{manager: %[1]s, `+
			`fieldsV1: {"f:%[2]s": {"f:%[3]s": {}}}}], %[5]s}`, manager, parent, field, value, meta)
	}
	cert := func(manager, value string) string { return set(manager, "data", "tls.crt", value, "") }
	password := func(manager, value, meta string) string { return set(manager, "data", "pw", value, meta) }
	taint := func(manager, key string) string { return set(manager, "spec", "taints", "[{key: "+key+"}]", "") }
	const noted, undone = "note a", "failed a apply secrets/a -n shop"
	for name, c := range map[string]struct{ kind, before, after, want string }{
		"renewed":          {"secrets", cert("helm", "a"), cert("cert-manager-certificates-issuing", "b"), noted},
		"renewed by any":   {"secrets", cert("main", "a"), cert("main", "b"), noted},
		"replaced by hand": {"secrets", cert("cert-manager", "a"), cert("kubectl-edit", "b"), undone},
		"key removed":      {"secrets", cert("cert-manager", "a"), "data: {}", undone},
		"rotated":          {"secrets", password("pg", "a", operated), password("pg", "b", operated), noted},
		"by a stranger":    {"secrets", password("pg", "a", operated), password("script", "b", operated), undone},
		"generated again":  {"secrets", password("operator", "a", operated), password("operator", "b", "uid: new, "+operated), undone},
		"owner came back":  {"secrets", password("pg", "a", operated), password("pg", "a", strings.Replace(operated, "uid: db", "uid: new", 1)), ""},
		"from git":         {"secrets", cert("helm", "a"), cert("argocd-controller", "b"), "failed a verify --accept manager=argocd-controller"},
		"scale-down":       {"nodes", "spec: {}", taint("cluster-autoscaler", "ToBeDeletedByClusterAutoscaler"), ""},
		"agent's taint":    {"nodes", "spec: {}", taint("agent", "reboot"), noted},
		"taint lifted":     {"nodes", taint("agent", "reboot"), "spec: {}", noted},
		"person's taint":   {"nodes", "spec: {}", taint("kubectl-taint", "gpu"), "failed a verify --accept nodes/a"},
	} {
		s, r, before, after := newSweep(t), refOf(c.kind), testObject(c.before), testObject(c.after)
		if c.kind == "nodes" {
			r.Namespace = ""
		}
		s.judgeComparison(r, newComparison(r, before, after, declaredChanges(r, before, after)))
		if got := verdicts(s); got != c.want {
			t.Errorf("%s: got %q, want %q: %+v", name, got, c.want, s.findings)
		}
	}
}

func TestEveryLossIsNamed(t *testing.T) {
	doc := func(kind, name, meta string) string {
		return fmt.Sprintf("---\n{apiVersion: v1, kind: %s, metadata: {name: %s, uid: %[2]s, namespace: app, %s}}\n", kind, name, meta)
	}
	const (
		namespace = "---\n{apiVersion: v1, kind: Namespace, metadata: {name: app, uid: app, deletionTimestamp: '2026-01-01T00:00:00Z'}}\n"
		db        = "---\n{apiVersion: example.com/v1, kind: DB, metadata: {name: db, uid: db, namespace: app}}\n"
		web       = "---\n{apiVersion: apps/v1, kind: ReplicaSet, metadata: {name: web, uid: web, namespace: app}}\n"
		ofWeb     = "ownerReferences: [{apiVersion: apps/v1, kind: ReplicaSet, name: web, uid: web, controller: true}]"
		awaited   = "waiting p kubectl --kubeconfig '' describe -n app -- DB.example.com/db"
		lostAgain = "failed app history namespaces/app"
	)
	pod, secret := doc("Pod", "p", operated), doc("Secret", "s", "")
	for name, c := range map[string]struct{ backup, live, want string }{
		"Kubernetes' pod":   {web + doc("Pod", "p", ofWeb), web, ""},
		"never recreated":   {web + doc("Service", "s", ofWeb), web, "failed s apply services/s -n app"},
		"operator's Secret": {db + doc("Secret", "s", operated), db, "failed s apply secrets/s -n app"},
		"operator's pod":    {db + pod, db, awaited},
		"successor":         {db + pod, db + doc("Pod", "q", operated), "note p"},
		"owner came back":   {db + pod, strings.Replace(db, "uid: db", "uid: new", 1), awaited},
		"with its owner":    {db + pod, "", "failed db apply dbs.example.com/db -n app"},
		"its own owner":     {doc("Secret", "s", "ownerReferences: [{uid: s}]"), "", "failed s apply secrets/s -n app"},
		"deleted again":     {namespace + secret, "", lostAgain},
		"about to be":       {namespace + secret, namespace + secret, lostAgain},
		"stuck and empty":   {namespace, namespace, "note app history namespaces/app"},
		"back, but empty":   {namespace + secret, strings.Replace(namespace, "deletionT", "creationT", 1), "failed s apply secrets/s -n app"},
	} {
		s, live := newSweep(t, c.backup), map[kube.Ref]bool{}
		each := func(documents string, f func(*kube.Object)) {
			r := kubetest.New(kubetest.System, documents).Reader(t.Context())
			for o := range r.Objects(t.Context(), kube.Query{}) {
				f(o)
			}
		}
		each(c.live, func(o *kube.Object) {
			meta, _ := o.Meta()
			s.judgeMetadata(o.Ref, meta)
			live[o.Ref] = true
		})
		each(c.backup, func(o *kube.Object) {
			if !live[o.Ref] {
				s.gone = append(s.gone, o.Ref)
			}
		})
		if s.judgeAllGone(); verdicts(s) != c.want {
			t.Errorf("%s: got %q, want %q", name, verdicts(s), c.want)
		}
	}
}
