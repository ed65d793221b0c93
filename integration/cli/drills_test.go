package cli

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
	"etcd-steward/restore/survivor"
)

// An exercise is a single master on which a common runbook is rehearsed.
type exercise struct {
	*fleet
	m    *machines.Member
	unit string // "" for a static pod
}

func newDrill(t *testing.T, o machines.EtcdOptions) *exercise {
	t.Helper()
	t.Parallel()
	f := newFleet(t, 1, 1, o)
	d := &exercise{fleet: f, m: f.c.Members[0]}
	if d.m.Files.Unit != "" {
		d.unit = "etcd"
	}
	d.m.WriteFile(t, survivorIdentity, f.identity.String()+"\n", 0o600, "")
	return d
}

// TestMachinesDrills rehearses what people do by hand with copies of a data directory.
func TestMachinesDrills(t *testing.T) {
	lab.System(t)
	t.Parallel()
	t.Run("kubespray", func(t *testing.T) {
		d := newDrill(t, machines.EtcdOptions{})
		d.tarDrill()
		d.chooseFork()
		d.fireDrill()
	})
	t.Run("etcd2 unit", func(t *testing.T) {
		lab.Soak(t)
		d := newDrill(t, machines.EtcdOptions{Version: "3.5"})
		d.becomeEtcd2()
		d.tarDrill()
		d.fireDrill()
	})
	t.Run("config file", func(t *testing.T) {
		lab.Soak(t)
		d := newDrill(t, machines.EtcdOptions{Flavour: machines.YAML, WALDir: "/srv/etcd/wal"})
		d.mountData(d.m)
		d.crashInPlace()
	})
	for _, flavour := range []machines.Flavour{machines.StaticPod, machines.PodYAML} {
		t.Run(string(flavour), func(t *testing.T) {
			lab.Soak(t)
			kubelet := machines.Kubelet{Real: true, Unsynced: true}
			newDrill(t, machines.EtcdOptions{Flavour: flavour, Kubelet: kubelet}).crashInPlace()
		})
	}
	t.Run("docker", func(t *testing.T) {
		d := newDrill(t, machines.EtcdOptions{})
		d.c.MoveToDocker(t, d.m)
		d.tarDrill()
		d.refuseRestartPolicy()
		if lab.Soaking() {
			d.fireDrill()
		}
	})
	t.Run("mishaps", func(t *testing.T) {
		d := newDrill(t, machines.EtcdOptions{})
		d.refuseInPlace()
		d.failForcedStart()
		d.killWhileUnforcing()
		d.forceWithAuth()
	})
}

// becomeEtcd2 moves etcd to a unit as CoreOS had it: the vendor's file, and variables in drop-ins.
func (d *exercise) becomeEtcd2() {
	d.unit, d.m.DataDir = "etcd2", "/var/lib/etcd2"
	d.m.Files.Config = "/etc/systemd/system/etcd2.service.d/30-certificates.conf"
	d.m.WriteFile(d.t, "/usr/lib/systemd/system/etcd2.service", `[Unit]
Conflicts=etcd.service
[Service]
User=etcd
Type=notify
Environment=ETCD_DATA_DIR=/var/lib/etcd2
Environment=ETCD_NAME=%m
ExecStart=/usr/bin/etcd2
Restart=always
TimeoutStartSec=0
[Install]
WantedBy=multi-user.target
`, 0o644, "")
	d.m.Script(d.t, `systemctl disable --now etcd
mv /usr/local/bin/etcd /usr/bin/etcd2; mv /var/lib/etcd /var/lib/etcd2
mkdir -p /run/systemd/system/etcd2.service.d /etc/systemd/system/etcd2.service.d
settings() { echo '[Service]'; grep "$@" /etc/etcd.env | sed -n 's/^ETCD.*/Environment="&"/p'; }
settings -v -e /ssl/ -e DATA_DIR > /run/systemd/system/etcd2.service.d/20-cloudinit.conf
settings /ssl/ > `+d.m.Files.Config+`
rm /etc/etcd.env /etc/systemd/system/etcd.service
systemctl daemon-reload; systemctl enable --now etcd2`)
}

func (d *exercise) setLabel(value string) {
	d.t.Helper()
	d.c.WaitHealthy(d.t)
	if _, err := d.c.Client(d.t).Put(d.t.Context(), "label", value); err != nil {
		d.t.Fatal(err)
	}
}

func (d *exercise) wantLabel(value string) (revision int64) {
	d.t.Helper()
	d.c.WaitHealthy(d.t)
	got, err := d.c.Client(d.t).Get(d.t.Context(), "label")
	if err != nil || len(got.Kvs) != 1 || string(got.Kvs[0].Value) != value {
		d.t.Fatalf("got %v, %v, want %q", got, err, value)
	}
	return got.Header.Revision
}

// whileStopped runs a script between a stop and a start of the unit.
func (d *exercise) whileStopped(script string) {
	d.t.Helper()
	d.m.Script(d.t, fmt.Sprintf("systemctl stop %s; %s; systemctl reset-failed; systemctl start %[1]s",
		d.unit, script))
}

var inPlaceArgs = []string{"restore", "survivor", "--in-place", "--yes"}

// tarDrill unpacks a tar backup, and starts it with a drop-in that is removed afterwards.
func (d *exercise) tarDrill() {
	d.setLabel("in the tar")
	d.whileStopped("tar -czf /root/etcd.tgz -C " + d.m.DataDir + " member")
	d.setLabel("in the store")
	d.run(0, d.m.Machine, "backup", "create")
	d.run(4, d.m.Machine, inPlaceArgs...) // etcd runs
	d.m.Script(d.t, fmt.Sprintf("systemctl stop %s; cd %s; rm -r member; tar -xzf /root/etcd.tgz", d.unit,
		d.m.DataDir))
	settings := d.settings()
	d.run(2, d.m.Machine, slices.Concat(inPlaceArgs, []string{"--from", "/root/etcd.tgz"})...)
	d.run(0, d.m.Machine, slices.Concat(inPlaceArgs, []string{"--dry-run"})...)
	if d.unit == "etcd" { // left from an attempt by hand
		d.m.Script(d.t, "echo ETCD_FORCE_NEW_CLUSTER=true >> /etc/etcd.env")
	}
	d.run(0, d.m.Machine, inPlaceArgs...)
	d.wantLabel("in the tar")
	d.wantUnforced(settings)
	d.wantForcedStarts(1)
	d.m.Script(d.t, "tar -dzf /root/etcd.tgz -C "+d.m.DataDir+".bak-*")
}

// chooseFork continues the history of the tar, which the store has continued in another way.
func (d *exercise) chooseFork() {
	d.setLabel("forked")
	d.setLabel("forked, and longer")
	d.m.Systemctl(d.t, "stop", d.unit)
	recovery := func(code int, more ...string) machines.Result {
		return d.run(code, d.m.Machine, append([]string{
			"restore", "survivor", "--force", "a drill", "--identity", survivorIdentity, "--yes",
		}, more...)...)
	}
	var got struct {
		History survivor.History
		Next    []string
	}
	err := json.Unmarshal([]byte(recovery(0, "-o", "json", "--to", "/root/fork.db").Stdout), &got)
	if err != nil || got.History.Relation != survivor.Forked || len(got.Next) > 0 {
		d.t.Errorf("got %+v, %v", got, err)
	}
	if r := recovery(4, "--single"); !strings.Contains(r.Stderr, useHint) {
		d.t.Error("the refusal does not say how to choose")
	}
	a := d.types(d.m.Machine, "steward restore survivor --force drill --identity "+survivorIdentity, true)
	a.answers("Restore which history", "store")
	a.answers("Restore the cluster", "n")
	a.awaits("aborted")
	recovery(0, "--single", "--use", "store")
	d.wantLabel("in the store")
}

// fireDrill copies the data directory, changes a key, and replaces the running etcd's data by the copy.
func (d *exercise) fireDrill() {
	d.setLabel("copied")
	d.whileStopped("cp -a " + d.m.DataDir + " /root/copy")
	d.setLabel("changed")
	before := d.wantLabel("changed")
	d.run(0, d.m.Machine, "restore", "survivor", "--from", "/root/copy", "--force", "a drill", "--use",
		"survivor", "--single", "--identity", survivorIdentity, "--yes")
	if after := d.wantLabel("copied"); after <= before {
		d.t.Errorf("the revision went from %d to %d", before, after)
	}
}

// settings returns the text of all that configures etcd.
func (d *exercise) settings() string {
	text := d.m.ReadFile(d.t, d.m.Files.Config)
	if d.unit != "" {
		text += d.m.Systemctl(d.t, "cat", d.unit) + d.m.Property(d.t, d.unit, "DropInPaths")
	} else {
		text += d.m.ReadFile(d.t, d.m.Files.Manifest)
	}
	return text
}

func (d *exercise) healthFindsFlag() bool {
	r := d.m.Run(d.t.Context(), stewardArgs("health", "-o", "json")...)
	return strings.Contains(r.Stdout, `"force-new-cluster"`)
}

func (d *exercise) wantUnforced(settings string) {
	d.t.Helper()
	d.c.WaitHealthy(d.t)
	if now := d.settings(); now != settings || d.healthFindsFlag() {
		d.t.Fatalf("etcd is still forced, or its settings changed:\n%s\nwere:\n%s", now, settings)
	}
}

// wantForcedStarts counts them in etcd's own log.
func (d *exercise) wantForcedStarts(want int) {
	d.t.Helper()
	lab.Eventually(d.t, time.Minute, "etcd has logged its starts", func() error {
		starts := strings.Split(d.m.Journal(d.t, d.unit), `"force-new-cluster":true`)
		if len(starts) != want+1 || !strings.Contains(starts[want], `"force-new-cluster":false`) {
			return fmt.Errorf("%d forced starts, want %d and then a normal one", len(starts)-1, want)
		}
		return nil
	})
}

// crashInPlace kills etcd under load, and then the steward that forces it. No acknowledged write is lost.
func (d *exercise) crashInPlace() {
	settings := d.settings()
	w := machines.Write(d.t, d.c.ClientConfig(d.t), machines.WriterOptions{})
	p := d.beginInPlace("with force-new-cluster")
	d.awaitListening()
	d.run(4, d.m.Machine, inPlaceArgs...) // a second one
	p.Kill()
	if !d.healthFindsFlag() {
		d.t.Error("health does not find force-new-cluster")
	}
	if d.unit == "" { // its flag outlives a reboot
		d.m.PowerCut(d.t)
		d.m.Boot(d.t)
		if ports := d.awaitListening(); strings.Contains(ports, ":2379 ") {
			d.t.Errorf("clients can reach the forced etcd:\n%s", ports)
		}
	}
	d.run(0, d.m.Machine, inPlaceArgs...)
	d.wantUnforced(settings)
	var lines []string
	if d.unit != "" {
		d.wantForcedStarts(1)
		lines = append(lines, "copying")
	}
	if lab.Soaking() {
		lines = append(lines, "keeping the previous data", "with force-new-cluster")
	}
	for _, line := range lines {
		d.beginInPlace(line).Kill()
		d.run(0, d.m.Machine, inPlaceArgs...)
		d.wantUnforced(settings)
	}
	w.Finish(d.t, d.c.Client(d.t))
}

// beginInPlace kills etcd, and returns a steward that has printed a text. It has the wrong CA, and so never
// gets past the check of the forced etcd.
func (d *exercise) beginInPlace(text string) *machines.Process {
	d.t.Helper()
	if d.unit != "" {
		d.killUnit(d.m)
	} else {
		d.m.Script(d.t, "systemctl stop kubelet; pkill -9 -x etcd || true; cd /etc/kubernetes; "+
			"mkdir -p steward-parked; mv manifests/etcd.yaml steward-parked")
		d.awaitNoEtcd(d.m.Machine)
		d.m.Systemctl(d.t, "start", "kubelet")
	}
	p := d.m.Exec(d.t, append(stewardArgs(inPlaceArgs...), "--cacert", "/etc/steward/s3-ca.pem")...)
	lab.Eventually(d.t, 2*time.Minute, "steward prints "+text, func() error {
		all := p.Tail(8 << 10)
		if _, progress, _ := strings.Cut(all, "afterwards."); !strings.Contains(progress, text) {
			return errors.New(all)
		}
		return nil
	})
	return p
}

// awaitListening waits for a peer port and two client ports of etcd, and returns all ports.
func (d *exercise) awaitListening() (ports string) {
	d.t.Helper()
	lab.Eventually(d.t, 2*time.Minute, "etcd listens", func() error {
		if ports = d.m.Must(d.t, "ss", "-ltnp"); strings.Count(ports, `"etcd"`) < 3 {
			return errors.New(ports)
		}
		return nil
	})
	return ports
}
