package converge

import (
	_ "embed"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"etcd-steward/integration/kubetest"
	"etcd-steward/restore/kube"
)

//go:embed testdata/objects.yaml
var objects string

func TestJudge(t *testing.T) {
	for _, u := range kubetest.Parse(objects) {
		o, before := kube.Map(u.Object), u.DeepCopy()
		t.Run(u.GetKind()+" "+o.Text("test.name"), func(t *testing.T) {
			f := Judge(u, Env{LateBinding: map[string]bool{"late": true}})
			got := strings.TrimSpace(fmt.Sprintf("%s %s", f.State, f.Component))
			if got != o.Text("test.want") || !strings.Contains(fmt.Sprint(f), o.Text("test.about")) {
				t.Errorf("got %+v, want %v", f, o["test"])
			}
			if !reflect.DeepEqual(u, before) {
				t.Error("Judge changed the object")
			}
		})
	}
}

func FuzzJudge(f *testing.F) {
	for _, u := range kubetest.Parse(objects) {
		text, _ := u.MarshalJSON()
		f.Add(text)
	}
	// kstatus panics on this one.
	f.Add([]byte(`{"apiVersion":"v1","kind":"Pod","status":{"phase":"Running","containerStatuses":[1]}}`))
	f.Fuzz(func(t *testing.T, text []byte) {
		var u unstructured.Unstructured
		if u.UnmarshalJSON(text) != nil {
			return
		}
		got := Judge(&u, Env{})
		if got.State.Blocks() && (got.Component == "" || got.Next.IsZero() || got.Message == "") {
			t.Errorf("not attributed: %+v", got)
		}
		if strings.ContainsAny(fmt.Sprint(got), "\x1b\n") {
			t.Errorf("not clean: %q", got)
		}
	})
}
