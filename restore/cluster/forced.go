package cluster

import (
	"fmt"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/conf"
	"etcd-steward/internal/host/control"
)

const forceFlag = "force-new-cluster"

// removeForced removes force-new-cluster alone, after configure has failed.
func removeForced(j *job) ([]control.Edit, error) {
	now, err := host.Detect(j.machine.Root).Etcd(j.etcd.Name) // edits of an interrupted run were undone
	if err != nil || !now.Settings[forceFlag].On() {
		return nil, err
	}
	return control.Configure(j.machine, now, map[string]string{forceFlag: ""}, j.Plan.ID)
}

// checkForced refuses a force-new-cluster that configure could not remove, and warns of one without effect.
func checkForced(etcd *host.Workload) (warnings []string, err error) {
	if s := etcd.Settings[forceFlag]; s.Unclear != "" || s.On() && s.Origin.Kind == conf.InScript {
		return nil, fail.Refused(fmt.Errorf("a script sets %s in %s: etcd would leave the restored cluster",
			forceFlag, s.Source), "remove the setting by hand, then repeat the command")
	}
	if s := etcd.Ignored[forceFlag]; s.On() {
		warnings = append(warnings, fmt.Sprintf("remove %s from %s: etcd ignores it only while it reads %s",
			forceFlag, s.Source, etcd.Config))
	}
	return warnings, nil
}
