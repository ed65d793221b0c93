package session

import (
	"strings"
	"testing"
)

// TestAuditSubjects checks that only arguments that cannot be secrets are recorded.
func TestAuditSubjects(t *testing.T) {
	const plan, code = "restore-0123456789abcdef", "ABCD-EFGH-JKMN-PQRS-TVWX-YZ01"
	for _, c := range []struct {
		usage, args string
		succeeded   bool
		want        string
	}{
		{"MEMBER", "m3", true, "m3"},
		{"MEMBER", "hunter2", false, ""},
		{"NAME PEER_URL", "m4 https://user:hunter2@m4:2380", true, "m4"},
		{"NAME PEER_URL", code + " https://m4:2380", true, ""},
		{"HOST [KEY]", "m2 hunter2", true, "m2"},
		{"[PLAN]", plan, false, plan},
		{"[PLAN]", code, true, ""},
		{"[PLAN]", "", true, ""},
		{"[DIR]", "hunter2", true, ""},
	} {
		got := strings.Join(auditSubjects(c.usage, strings.Fields(c.args), c.succeeded), " ")
		if got != c.want {
			t.Errorf("%s as %s: recorded %q, want %q", c.args, c.usage, got, c.want)
		}
	}
}
