package converge

import (
	"reflect"
	"slices"
	"strings"
	"testing"
)

func TestBlockingAndOrder(t *testing.T) {
	want := []Finding{
		{State: "unheard-of"},
		{State: Failed, Component: APIServer},
		{State: Failed, Component: Workload},
		{State: Waiting, Component: Etcd},
		{State: NotChecked},
	}
	all := append(slices.Clone(want), Finding{State: OK}, Finding{State: Note}, Finding{State: MovedOn})
	slices.Reverse(all)
	SortFindings(all)
	if got := Blocking(all); !reflect.DeepEqual(got, want) {
		t.Errorf("got %v", got)
	}
}

func TestCleanBoundsHostileText(t *testing.T) {
	hostile := "\x1b[2J\n" + strings.Repeat("ä", 5000)
	f := Finding{Message: hostile, Node: hostile, Evidence: slices.Repeat([]string{hostile}, 100)}.Clean()
	for _, text := range append([]string{f.Message, f.Node}, f.Evidence...) {
		if len(text) > maxText || strings.ContainsAny(text, "\x1b\n") {
			t.Errorf("not clean: %q", text)
		}
	}
	if last := f.Evidence[len(f.Evidence)-1]; last != "and 89 more" {
		t.Errorf("the evidence ends with %q", last)
	}
	if !reflect.DeepEqual(f.Clean(), f) {
		t.Error("Clean is not idempotent")
	}
}
