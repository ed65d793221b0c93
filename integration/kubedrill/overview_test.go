package kubedrill

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"etcd-steward/integration/controlplane"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/manual"
)

var overviewBlock = regexp.MustCompile("(?ms)^```sh run=([a-z]+)\n(.*?)^```$")

// typeOverview loses an object and then its namespace, and types the commands of
// docs/restore/kubernetes-objects.md.
func typeOverview(t *testing.T, r *rig) {
	const shop = "/api/v1/namespaces/shop"
	page, err := os.ReadFile(lab.Path("docs/restore/kubernetes-objects.md"))
	must(t, err)
	r.Create(t, "/api/v1/namespaces", "metadata: {name: shop}")
	r.ApplyIn(t, "shop", drillDeployment("web", 2))
	r.Create(t, shop+"/configmaps", "{metadata: {name: settings}, data: {color: blue}}")
	r.Await(t, shop+"/serviceaccounts/default", nil)
	text := strings.ReplaceAll(string(page), "41199", fmt.Sprint(r.mark()))
	for _, loss := range []struct{ name, path, printed string }{
		{"object", shop + "/configmaps/settings", "color: blue"},
		{"namespace", shop, "deployments.apps/web"},
	} {
		r.Delete(t, loss.path)
		r.AwaitGone(t, loss.path)
		r.mark()
		var printed strings.Builder
		for _, block := range overviewBlock.FindAllStringSubmatch(text, -1) {
			if block[1] == loss.name {
				printed.WriteString(typeCommands(r, block[2]))
			}
		}
		t.Log(&printed)
		if loss.name == "namespace" {
			manual.Shows(t, "kube-undo", printed.String())
		}
		color := controlplane.Field(r.Get(t, shop+"/configmaps/settings"), "data.color")
		if color != "blue" || !strings.Contains(printed.String(), loss.printed) {
			t.Errorf("%s: the color is %q, or the output lacks %q", loss.name, color, loss.printed)
		}
	}
	if got := r.List(t, shop+"/pods?fieldSelector=status.phase=Running"); len(got) != 2 {
		t.Errorf("%d pods run, want 2", len(got))
	}
}

// typeCommands runs one command of steward per line, and returns their output.
func typeCommands(r *rig, lines string) (printed string) {
	for line := range strings.Lines(lines) {
		stdout, stderr, exit := r.steward(append(strings.Fields(line)[1:], "--yes")...)
		if printed += stderr + stdout; exit != 0 {
			r.t.Fatalf("%sexit code %d\n%s%s", line, exit, stdout, stderr)
		}
	}
	return printed
}
