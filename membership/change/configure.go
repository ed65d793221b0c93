package change

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/term"
	"etcd-steward/membership"
)

// configure sets this machine's etcd up as the member that was added: it renames old data, then writes the
// configuration.
func (l *local) configure(ctx context.Context) error {
	initial, err := l.initialCluster(ctx)
	if err != nil {
		return err
	}
	stray, err := l.clearStray(ctx)
	if err != nil {
		return err
	}
	if err := l.checkIdle(ctx, l.etcd); err != nil {
		return err
	}
	w, err := l.wanted(l.basis, initial, l.etcd)
	if err != nil {
		return err
	}
	if err := l.checkData(w.etcd, l.basis); err != nil {
		return err
	}
	why, err := l.weighData(ctx)
	if err != nil {
		return err
	}
	var out Configured
	if out.Aside, err = l.renameData(l.Task, w.etcd, suffix(l.Plan), why); err != nil {
		return err
	}
	out.Aside = append(stray, out.Aside...)
	for _, server := range l.Machine.Part(apiServer) {
		if len(out.Aside) > 0 {
			term.Warn(l.Say, "if etcd had started empty, the API server has cached that; afterwards: %s",
				restartHint(server))
		}
	}
	if out.Etcd, out.Edits, err = l.write(w); err != nil {
		return err
	}
	if l.Host, l.etcd, err = l.detect(); err != nil {
		return err
	} else if l.etcd == nil {
		return errors.New("etcd was set up, and cannot be found")
	}
	if err := l.makeDir(); err != nil {
		return err
	}
	l.Output = out
	return l.Control.Reload(ctx)
}

func restartHint(w *host.Workload) hint.Text {
	if w.Kind == host.Unit {
		return hint.F("{systemctl restart %s}", w.Unit)
	}
	return hint.F("{pkill -x %s}", w.Program) // its container is started again
}

// write changes the configuration, or creates it.
func (l *local) write(w wanted) (string, []control.Edit, error) {
	if l.etcd != nil {
		edits, err := control.Configure(l.Machine, l.etcd, w.settings, l.Plan.ID)
		if err == nil && len(edits) > 0 {
			l.Say("etcd's configuration written: %s", paths(edits))
		}
		return l.etcd.Name, edits, err
	}
	maps.DeleteFunc(w.settings, func(_, v string) bool { return v == "" })
	made, edits, err := control.CreateEtcd(l.Machine, w.place, w.settings, l.Plan.ID)
	if err != nil {
		return "", nil, err
	}
	l.Say("etcd set up as %s (%s): %s", w.place.Kind, w.place.Why, paths(edits))
	return made.Name, edits, nil
}

func paths(edits []control.Edit) string {
	var all []string
	for _, e := range edits {
		all = append(all, e.Path)
	}
	return strings.Join(all, ", ")
}

// makeDir creates the data directory for the owner of the renamed one, or else for the user that the unit
// runs as, which may not own the directory above.
func (l *local) makeDir() error {
	dirs, err := l.dirs(l.etcd)
	if err != nil {
		return err
	}
	f, err := disk.Inspect(dirs[0])
	if err != nil {
		return err
	}
	before, err := disk.Inspect(dirs[0] + ".bak-" + suffix(l.Plan))
	if err != nil {
		return err
	}
	uid, gid, err := control.RunsAs(l.Machine, l.etcd)
	if err != nil {
		return err
	}
	if !f.Exists || !f.Empty {
		owner, group := uid, gid
		if before.Exists {
			owner, group = before.UID, before.GID
		}
		if err := disk.Prepare(dirs[0], owner, group); err != nil {
			return err
		}
	}
	return control.PrepareWAL(l.Machine, l.etcd, uid, gid)
}

// unconfigure restores the configuration, and renamed data unless their member was removed.
func (l *local) unconfigure(ctx context.Context) error {
	if err := l.checkNew(); err != nil {
		return err
	}
	if _, err := l.revert(l.foundInEtcd); err != nil {
		return err
	}
	if err := l.Control.Reload(ctx); err != nil || l.etcd == nil || l.basis.Removes != 0 {
		return err
	}
	dirs, err := l.dirs(l.etcd)
	if err != nil {
		return err
	}
	for _, dir := range dirs {
		if err := disk.BringBack(dir, suffix(l.Plan)); err != nil {
			return err
		}
	}
	return nil
}

// checkNew refuses a machine whose etcd has the data of another member that stays: the new machine's part was
// taken over there, and undoing it would stop that member.
func (l *local) checkNew() error {
	if l.etcd == nil || l.isStray(l.etcd, l.basis) {
		return nil
	}
	id, err := l.Machine.Whose(l.etcd)
	if errors.Is(err, host.ErrNoIdentity) {
		return nil
	}
	other := l.basis.Member(membership.ID(id.Member))
	if err == nil && (other.ID == 0 || other.ID == l.basis.Removes || other.Learner ||
		l.basis.ClusterID != membership.ID(id.Cluster)) {
		return nil
	}
	if err == nil {
		err = fmt.Errorf("the etcd of this machine (%s) is the member %s, not the new one", l.etcd.Name,
			other)
	}
	return fail.Refused(err,
		hint.F("undo it on its own machine; if that is permanently lost: {steward plan rollback %s --party %s --without %s --force REASON}",
			l.Plan.ID, membership.Operator, l.Step.Party))
}
