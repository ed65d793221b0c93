package cluster

import (
	"context"
	"errors"
	"fmt"
	"os/exec"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/conf"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/term"
)

// replaced is what replace has changed.
type replaced struct {
	Edits []control.Edit `json:"edits,omitempty"`
	Aside []string       `json:"aside,omitempty"`
}

// replace renames the old data, puts the new ones in place, and corrects the configuration that contradicts
// them.
func (j *job) replace(ctx context.Context) error {
	dirs, err := j.stopped(ctx)
	if err != nil {
		return err
	}
	if err := checkRebuilt(j); err != nil {
		return err
	}
	var out replaced
	for _, dir := range dirs {
		aside := ""
		if next, err := disk.SuccessorPath(dir, j.suffix()); err != nil {
			return err
		} else if disk.Exists(next) { // else an earlier run has put it in place
			if aside, _, err = disk.SetAside(dir, j.suffix(), disk.Accepted); err != nil {
				return err
			}
		}
		if err := disk.Succeed(dir, j.suffix()); err != nil {
			return err
		}
		relabel(ctx, j, dir)
		if aside != "" {
			j.Say("renamed the old data to %s", aside)
			out.Aside = append(out.Aside, aside)
		}
	}
	if out.Edits, err = j.configure(); err != nil {
		return err
	}
	j.Output = out
	return j.control.Reload(ctx)
}

// relabel gives a directory the SELinux label of its new name, without which etcd may be denied access.
func relabel(ctx context.Context, j *job, dir string) {
	if !j.machine.Tree().Exists("/sys/fs/selinux/enforce") {
		return
	}
	// The slash leads through a link.
	out, err := exec.CommandContext(ctx, j.machine.Path("/sbin/restorecon"), "-R", dir+"/").CombinedOutput()
	if err != nil {
		term.Warn(j.Say, "SELinux is enabled, and restorecon -R %s failed: %v %.200s", dir, err, out)
	}
}

// stopped makes sure that etcd does not run, as somebody may have started it since it was fenced, and returns
// its directories. An etcd whose directory is renamed acknowledges writes into the renamed one.
func (j *job) stopped(ctx context.Context) ([]string, error) {
	if err := j.control.Hold(ctx, j.etcd); err != nil {
		return nil, err
	}
	dirs, err := j.dirs()
	if err != nil {
		return nil, err
	}
	pid, err := disk.Holder(dirs[0])
	if err == nil && pid != 0 {
		err = fail.Refused(fmt.Errorf("process %d has the database in %s open", pid, dirs[0]),
			"stop it, and run the same command again")
	}
	return dirs, err
}

// configure writes the new cluster into etcd's configuration. etcd reads it only if it has no data: so what
// cannot be written is a note, except for force-new-cluster, which takes effect at every start.
func (j *job) configure() ([]control.Edit, error) {
	state := "existing"
	if j.basis.Empty() {
		state = "new"
	}
	edits, err := control.Configure(j.machine, j.etcd, map[string]string{
		"initial-cluster": j.basis.InitialCluster, "initial-cluster-token": j.basis.Token,
		"initial-cluster-state": state, "force-new-cluster": "",
		// etcd refuses to start with these beside initial-cluster.
		"discovery": "", "discovery-srv": "", "discovery-endpoints": "", "discovery-token": "",
	}, j.Plan.ID)
	if err != nil && !j.basis.Empty() {
		j.Say("etcd's configuration keeps the old initial-cluster, which etcd ignores while it has data: %v",
			err)
		return removeForced(j)
	}
	return edits, err
}

// replaceBack brings the configuration and the old data back. The new ones get the name under which they were
// built.
func (j *job) replaceBack(ctx context.Context) error {
	if err := j.revertEdits(); err != nil {
		return err
	}
	machine := host.Detect(j.machine.Root)
	etcd, err := machine.Etcd(j.site.Etcd)
	if err != nil {
		return err
	}
	j.machine, j.control.Machine, j.etcd = machine, machine, etcd
	if err := j.withdraw(ctx); err != nil {
		return err
	}
	return j.control.Reload(ctx)
}

// revertEdits undoes the changes of the configuration. A run that was interrupted could not report them.
func (j *job) revertEdits() error {
	var out replaced
	done, err := j.Result(j.Step.Name, &out)
	if err != nil {
		return err
	}
	if !done {
		out.Edits = control.EditsOf(j.machine, j.etcd, j.Plan.ID)
	}
	return control.UndoEdits(j.machine, j.Plan.ID, out.Edits)
}

// withdraw brings the old data back, if those in place are the new ones.
func (j *job) withdraw(ctx context.Context) error {
	dirs, err := j.stopped(ctx)
	if err != nil {
		return err
	}
	id, err := j.machine.Whose(j.etcd)
	if err != nil && !errors.Is(err, host.ErrNoIdentity) {
		return err
	}
	for _, dir := range dirs {
		placed, err := disk.Succeeded(dir, j.suffix())
		if err != nil {
			return err
		}
		// where there were no old data, nothing was set aside
		if placed || id.Cluster == uint64(j.basis.ClusterID) {
			if err := disk.Withdraw(dir, j.suffix()); err != nil {
				return err
			}
		}
		if err := disk.BringBack(dir, j.suffix()); err != nil {
			return err
		}
	}
	return nil
}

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
