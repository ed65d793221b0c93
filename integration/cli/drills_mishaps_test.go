package cli

import (
	"errors"
	"strings"
)

// refuseRestartPolicy: docker would start etcd again at the next boot, whatever holds its unit.
func (d *exercise) refuseRestartPolicy() {
	d.m.Must(d.t, "docker", "update", "--restart=always", "etcd")
	d.m.Script(d.t, findAdvice(d.t, d.run(4, d.m.Machine, restoreAlone...), `docker update --restart=no \w+`))
}

// refuseInPlace: a rename would take a mount along, and an unfinished plan may hold etcd.
func (d *exercise) refuseInPlace() {
	d.setLabel("kept")
	o := newOrdeal(d.fleet)
	d.m.Script(d.t, "systemctl stop etcd; cd /var/lib/etcd; mkdir log; mount --bind member/wal log; "+
		"echo ETCD_WAL_DIR=$PWD/log >>/etc/etcd.env")
	findAdvice(d.t, d.run(4, d.m.Machine, inPlaceArgs...), "log is mounted inside the data directory")
	d.m.Script(d.t, "cd /var/lib/etcd; umount log; rmdir log; sed -i /WAL_DIR/d /etc/etcd.env")
	o.restoreOn(d.t.Context(), d.m, []string{"prints replace-etcd1"}, "plan", "--identity", ordealIdentity)
	findAdvice(d.t, d.run(4, d.m.Machine, inPlaceArgs...), "is unfinished.*steward restore rollback")
	d.run(0, d.m.Machine, "restore", "rollback", "--yes")
}

// stopWith stops etcd, adds a line to its unit, and returns its settings.
func (d *exercise) stopWith(line string) string {
	d.m.WriteFile(d.t, "/etc/systemd/system/etcd.service.d/mishap.conf", "[Service]\n"+line+"\n", 0o644, "")
	d.m.Script(d.t, "systemctl stop etcd; systemctl reset-failed; systemctl daemon-reload")
	return d.settings()
}

// failForcedStart: the flag is removed although etcd never started with it.
func (d *exercise) failForcedStart() {
	settings := d.stopWith("ExecCondition=test -z ${ETCD_FORCE_NEW_CLUSTER}")
	findAdvice(d.t, d.run(1, d.m.Machine, inPlaceArgs...), "force-new-cluster is removed")
	d.wantUnforced(settings)
	d.wantLabel("kept")
}

// killWhileUnforcing kills steward while it stops the forced etcd. The next run does not force it again.
func (d *exercise) killWhileUnforcing() {
	settings := d.stopWith("ExecStopPost=-+pkill -9 -x steward")
	p := d.m.Exec(d.t, stewardArgs(inPlaceArgs...)...)
	<-p.Done()
	d.m.Systemctl(d.t, "stop", "etcd") // waits for the end of pkill
	if log := p.Tail(8 << 10); !strings.Contains(log, "removing force-new-cluster") || !d.healthFindsFlag() {
		d.t.Fatalf("steward was killed at another point:\n%s", log)
	}
	findAdvice(d.t, d.run(0, d.m.Machine, inPlaceArgs...), "Resuming")
	d.wantUnforced(settings)
	d.wantForcedStarts(1)
}

// forceWithAuth needs no user of etcd.
func (d *exercise) forceWithAuth() {
	d.enableAuth()
	settings := d.stopWith("")
	d.run(0, d.m.Machine, inPlaceArgs...)
	d.wantUnforced(settings)
	d.wantForcedStarts(2)
	d.wantLabel("kept")
}

// enableAuth makes etcd accept only the test's own certificate, and those with these common names.
func (f *fleet) enableAuth(names ...string) {
	ctx, cli := f.t.Context(), f.c.Client(f.t)
	_, err := cli.RoleAdd(ctx, "root")
	for _, user := range append(names, "root", "client") {
		_, added := cli.UserAdd(ctx, user, "secret")
		_, granted := cli.UserGrantRole(ctx, user, "root")
		err = errors.Join(err, added, granted)
	}
	if _, enabled := cli.AuthEnable(ctx); err != nil || enabled != nil {
		f.t.Fatal(err, enabled)
	}
}
