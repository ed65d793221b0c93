package plancmd

import (
	"strings"
	"testing"

	"etcd-steward/cmd/internal/operation/plans"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/plan"
)

type paintKind struct {
	plans.Base
	red, wet bool
}

func (*paintKind) Owns(name string) bool { return name == "paint" }

func (k *paintKind) Flags() ([]*command.Flag, string) {
	return []*command.Flag{command.Bool(&k.red, "red", ""), command.Bool(&k.wet, "wet", "")}, "paint plans"
}

// TestKindFlags checks that a kind's flags reach it, and that the plans of other kinds refuse them.
func TestKindFlags(t *testing.T) {
	for _, line := range []string{"run ID --red", "rollback ID --red"} {
		k := new(paintKind)
		c, err := command.NewTree(Command(k), session.Env{}).Parse(strings.Fields(line)...)
		if err != nil {
			t.Fatal(err)
		}
		if err := checkKindFlags(c, &plan.Plan{Kind: "paint"}, []plans.Kind{k}); err != nil || !k.red {
			t.Errorf("%s: red is %v: %v", line, k.red, err)
		}
		err = checkKindFlags(c, &plan.Plan{Kind: "other"}, []plans.Kind{k})
		if fail.ExitCode(err) != fail.Usage || err.Error() != "--red and --wet are only for paint plans" {
			t.Errorf("%s, of another kind: %v", line, err)
		}
	}
}
