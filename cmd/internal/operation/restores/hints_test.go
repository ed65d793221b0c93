package restores

import (
	"testing"

	"etcd-steward/internal/hint"
)

func TestRedirect(t *testing.T) {
	to := func(d direction, elsewhere bool) hint.Text {
		if elsewhere {
			return d.command
		}
		return hint.F("{%s --store %s}", d.command, "/a b")
	}
	for _, c := range []struct {
		advice hint.Text
		want   string
	}{
		{hint.F("then: {steward restore run}"), "then: steward restore run --store '/a b'"},
		{hint.F("{steward plan run p1 --party m10}"), "steward restore run --store '/a b'"},
		{hint.F("{steward plan run p1 --party m2}").Elsewhere(), "steward restore run"},
		{hint.F("{steward plan rollback p1}"), "steward restore rollback --store '/a b'"},
		{hint.F("{steward plan rollback p2}"), "steward plan rollback p2"},
		{hint.F("{steward restore run --identity FILE}"), "steward restore run --identity FILE"},
		{hint.F("{rm %s}", "steward restore run"), "rm 'steward restore run'"},
	} {
		if got := redirect(c.advice, "p1", to).String(); got != c.want {
			t.Errorf("%s: got %s, want %s", c.advice, got, c.want)
		}
	}
}
