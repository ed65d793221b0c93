package plancmd

import (
	"fmt"

	"etcd-steward/backup/store"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/plan"
)

// NeedsSharedStore is the advice for a plan of several machines that has no store.
const NeedsSharedStore = "pass a --store that all machines share: s3://bucket/prefix, or a directory on NFS"

// SharingWarning returns the warning before a plan of several machines; "" for a bucket. Whether others have
// mounted a directory cannot be seen from here.
func SharingWarning(s *command.Session) string {
	if store.AbilitiesOfURL(s.Config.Store).Shared {
		return ""
	}
	return fmt.Sprintf("all machines of this plan must share the directory %s, as with NFS", s.Config.Store)
}

func (a *Plans) noteSharing(p *plan.Plan) {
	if warning := SharingWarning(a.Session); warning != "" && len(p.Parties()) > 1 && !a.OneMachine {
		a.Warn("%s", warning)
	}
}

// explainMissing adds to the error for a plan that is not found that it may be in another machine's
// directory.
func explainMissing(s *command.Session, err error) error {
	if fail.ExitCode(err) != fail.Usage || SharingWarning(s) == "" {
		return err
	}
	return fail.Hint(err,
		hint.F("if another machine has made the plan, both must share its store; the plans here: {steward plan list}"))
}
