package apply

import (
	"encoding/base64"
	"fmt"
	"slices"
	"testing"

	"etcd-steward/integration/kubetest"
	"etcd-steward/internal/hint"
	"etcd-steward/restore/kube"
)

// TestLastComparison has one property: what was asked for and is not in its state is named. TestLostWrites
// has the changes that remain notes.
func TestLastComparison(t *testing.T) {
	version := func(value string) *object {
		return kubetest.Parse("{apiVersion: v1, kind: ConfigMap, metadata: {name: a}, data: {v: " + value + "}}")[0]
	}
	command := func(string, kube.Ref) hint.Text { return hint.Plain("") }
	for name, c := range map[string]struct {
		Options
		release *storedRelease
		answers bool
	}{
		"apply":                    {Options{}, nil, true},
		"only missing":             {Options{OnlyMissing: true}, nil, false},
		"only missing, a release":  {Options{OnlyMissing: true}, &storedRelease{}, false},
		"undo, a surviving object": {Options{OnlyMissing: true, Undo: true}, nil, false},
		"undo, a release":          {Options{OnlyMissing: true, Undo: true}, &storedRelease{}, true},
		"undo, a namespace":        {Options{OnlyMissing: true, Undo: true, Query: kube.Query{Namespace: "a"}}, nil, true},
	} {
		c.Command = command
		for _, action := range []Action{Created, Changed, Unchanged} {
			for i, now := range []*object{version("old"), version("other"), nil} {
				it := &Item{Action: action, want: version("old"), live: version("old"), ifMissing: c.OnlyMissing}
				it.Object, it.release = kube.Ref{Resource: "configmaps"}, c.release
				if action != Unchanged {
					it.written = version("old")
				}
				(&Plan{Options: c.Options}).compareItem(it, now, false)
				got := []bool{it.Outcome == Differs, len(it.Notes) > 0}
				want := []bool{i > 0 && (action != Unchanged || c.answers), false}
				if !slices.Equal(got, want) {
					t.Errorf("%s: differs and has a note: %v, want %v", fmt.Sprint(name, ", ", action, ", ", now), got, want)
				}
			}
		}
	}
}

// TestReleaseIsWhatItsRecordSays selects a release whose record is in another namespace than its objects.
func TestReleaseIsWhatItsRecordSays(t *testing.T) {
	const marks = "namespace: shop, annotations: {meta.helm.sh/release-name: web, meta.helm.sh/release-namespace: shop}"
	const owned = ", ownerReferences: [{apiVersion: a.io/v1, kind: Cat, name: c, controller: true}]"
	secret := func(meta string) string { return "{apiVersion: v1, kind: Secret, metadata: {" + meta + "}}" }
	manifest := secret("name: adopted") + "\n---\n" + secret("name: unmarked")
	record := base64.StdEncoding.EncodeToString(fmt.Appendf(nil, `{"namespace": "shop", "manifest": %q}`, manifest))
	s := kubetest.New(kubetest.System, secret("name: adopted, "+marks+owned), secret("name: copy, "+marks+owned),
		secret("name: unmarked, namespace: shop"), secret("name: unmarked, namespace: flux"), secret("name: kept, "+marks),
		"{apiVersion: v1, kind: ConfigMap, metadata: {name: sh.helm.release.v1.web.v2, namespace: flux}, data: {release: "+record+"}}",
		"{apiVersion: v1, kind: ConfigMap, metadata: {name: sh.helm.release.v1.web.v1, namespace: flux}}")
	for _, namespace := range []string{"flux", "shop"} {
		p := newPlanner(Options{Backup: s.Reader(t.Context()), Releases: []kube.Release{{Namespace: namespace, Name: "web"}}})
		err := p.readSelection(t.Context())
		var got []string
		for _, it := range p.With(undecided) {
			got = append(got, it.Object.Namespace+"/"+it.Object.Name)
		}
		want := []string{"flux/sh.helm.release.v1.web.v1", "flux/sh.helm.release.v1.web.v2", "shop/adopted", "shop/kept", "shop/unmarked"}
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("-n %s: got %q, %v", namespace, got, err)
		}
	}
}
