package command

import (
	"context"
	"io"
	"strings"
	"testing"

	"etcd-steward/cmd/internal/session"
	"etcd-steward/integration/forge"
)

// TestAgainNamesTheMoment: a printed command selects the same point whenever it is pasted.
func TestAgainNamesTheMoment(t *testing.T) {
	for typed, isRelative := range map[string]bool{
		"3 minutes ago": true, "-15m": true, "yesterday": true,
		"2026-01-02 03:04": false, "2026-01-02T03:04:05Z": false,
	} {
		var o PointOptions
		spec := &Spec{Name: "steward", Flags: o.Flags(), RunBare: func(context.Context, *Call) error { return nil }}
		c := forge.Must(NewTree(spec, session.Env{Stderr: io.Discard}).Parse("--to-time=" + typed))
		want := typed
		if at := forge.Must(o.Point(c)); isRelative {
			want = at.Time.UTC().Format(exactTime)
		}
		if got := c.Again().String(); !strings.Contains(got, want) {
			t.Errorf("%q is repeated as %q, want %q", typed, got, want)
		}
	}
}
