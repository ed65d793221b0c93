package app

import (
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/steward/internal/command"
)

// TestAuditAndTrust pins what the audit log records, and which commands accept unknown signers.
func TestAuditAndTrust(t *testing.T) {
	check := func(what string, has func(*command.Spec) bool, list string) {
		var got []string
		for _, c := range Tree(Options{}).Root.All() {
			if has(c) {
				got = append(got, c.Path())
			}
		}
		slices.Sort(got)
		if diff := cmp.Diff(strings.Split(strings.Join(strings.Fields(list), " "), ", "), got); diff != "" {
			t.Errorf("%s (-want +got):\n%s", what, diff)
		}
	}
	check("caretakers", func(c *command.Spec) bool { return c.Trust == session.Caretaker },
		"backup copy, backup prune, backup verify")
	check("audited unless refused", func(c *command.Spec) bool { return c.Changes == session.ChangesBackups },
		`backup compact, backup create, backup keep, backup kit, backup prune, backup release,
		backup trust add, backup trust adopt, backup trust revoke`)
	check("audited", func(c *command.Spec) bool { return c.Changes == session.ChangesSystem },
		`alarm disarm, compact, defrag, keys apply, kube apply, member add, member enable-auth, member heal,
		member join, member move-leader, member promote, member remove, member replace, member start,
		member update, member upgrade plan, member upgrade run,
		nospace, pause, plan close, plan rollback, plan run, recover, recover-agent,
		restore, restore data-dir, restore kit,
		restore plan, restore rollback, restore run, restore survivor, setup, tls enable, tls init,
		tls install, tls issue, tls recover, tls renew, tls rotate ca, tls rotate leaf`)
	check("not always audited", func(c *command.Spec) bool { return c.OnlyShows != nil },
		`backup kit, member heal, member start, pause, recover, recover-agent, restore, restore data-dir,
		restore kit, setup`)
}

// TestSpecsAreComplete finds what a new command may have forgotten.
func TestSpecsAreComplete(t *testing.T) {
	for _, c := range Tree(Options{}).Root.All()[1:] {
		if len(c.Commands) == 0 && (c.Run == nil) == (c.RunBare == nil) {
			t.Errorf("%s needs either Run or RunBare", c.Path())
		}
		if c.Run != nil && c.Uses == 0 {
			t.Errorf("%s reads the configuration, but uses no shared flags", c.Path())
		}
		if c.Uses&command.Asking != 0 && c.Changes == session.ChangesNothing {
			t.Errorf("%s asks for confirmation, but is not audited", c.Path())
		}
	}
}
