package host

import (
	"cmp"
	"path"
	"slices"

	"etcd-steward/internal/hint"
	"etcd-steward/internal/host/etcdconf"
)

// rancher is k3s or RKE2. RKE2's server is built from the code of k3s, so both restore alike.
type rancher struct {
	name, service string
	joinPort      string // at which servers join
	data          string // its data-dir
	config        string // its configuration file
	unit          rancherUnit
}

// rancherMarks returns the marks of k3s and RKE2, with the settings that they have on this machine.
func (f *finder) rancherMarks() (all []mark) {
	for _, r := range []rancher{
		{name: "k3s", service: "k3s", joinPort: "6443"}, {name: "rke2", service: "rke2-server", joinPort: "9345"},
	} {
		r.unit = f.readRancherUnit(r.name, r.service+".service")
		r.config = cmp.Or(r.unit.variable("config-file"), r.unit.flag("config"), r.defaultConfig())
		r.data = path.Join("/", cmp.Or(f.rancherSetting(r, "data-dir"), r.defaultData()))
		if r.name == "k3s" {
			r.joinPort = cmp.Or(f.rancherSetting(r, "supervisor-port"), f.rancherSetting(r, "https-listen-port"),
				r.joinPort)
		}
		all = append(all, r.mark())
	}
	return all
}

// rancherSetting returns the value of a server's flag. An argument wins over the files, and they over a
// variable.
func (f *finder) rancherSetting(r rancher, flag string) string {
	value := r.unit.variable(flag)
	dropIns := slices.Concat(f.Glob(r.config+".d/*.yaml"), f.Glob(r.config+".d/*.yml"))
	slices.Sort(dropIns)
	for _, file := range append([]string{r.config}, dropIns...) {
		value = cmp.Or(f.readSettings(file)[flag].Value, value)
	}
	return cmp.Or(r.unit.flag(flag), value)
}

// readSettings returns nil if a YAML file cannot be read, as by stewardd's user.
func (f *finder) readSettings(file string) etcdconf.Settings {
	text, err := f.Read(file)
	if err != nil {
		return nil
	}
	settings, _ := etcdconf.ReadYAML(text, file)
	return settings
}

func (r rancher) defaultConfig() string { return "/etc/rancher/" + r.name + "/config.yaml" }

func (r rancher) defaultData() string { return "/var/lib/rancher/" + r.name }

// token is the file without which a snapshot is useless: it decrypts the certificates in it.
func (r rancher) token() string { return r.data + "/server/token" }

func (r rancher) mark() mark {
	unit, tls := r.service+".service", r.data+"/server/tls/etcd"
	own := "/etc/systemd/system/" + unit
	var moved []string
	if r.data != r.defaultData() {
		moved = []string{"--data-dir", r.data}
	}
	return mark{
		name: r.name, rancher: &r, unit: unit, feed: feed{file: exported},
		ca: tls + "/server-ca.crt", cert: tls + "/client.crt", key: tls + "/client.key",
		files: []string{r.data + "/server/db/etcd"},
		shared: []string{
			own, "/usr/local/lib/systemd/system/" + unit, "/usr/lib/systemd/system/" + unit, tls, r.token(),
		},
		// The installer of k3s writes its arguments and variables to the unit and a file beside it. Without
		// the node's password, the restored cluster rejects a node of that name.
		keep: []string{
			r.token(), r.config, r.config + ".d", path.Dir(r.defaultConfig()) + "/registries.yaml",
			"/etc/rancher/node/password", own, own + ".env", own + ".d", "/etc/default/" + r.service,
			"/etc/sysconfig/" + r.service,
		},
		native: map[Operation]string{
			Add: "install " + r.name + " as a server on the new machine, with server: https://ANY-SERVER and the " +
				"cluster's token in " + r.config + ": it joins by itself",
			Remove:   "kubectl delete node NAME: " + r.name + " removes the member by itself",
			Replace:  "kubectl delete node NAME, then join a new server to the cluster",
			Restore:  r.restore("SNAPSHOT").String() + ", with every server stopped",
			reset:    hint.F("{%s --cluster-reset}, with every server stopped", r.unit.command()).String(),
			snapshot: hint.F("{%s etcd-snapshot save %s}", r.name, moved).String(),
			defrag:   "restart the " + r.service + " service: it defragments when it starts",
			rotate:   hint.F("{%s certificate rotate %s}, with the service stopped", r.name, moved).String(),
			Other:    "write etcd-arg: into " + r.config + " and restart the service",
		},
	}
}

// restore repeats the unit's command, since the reset registers the member under the address that it is
// given. It turns S3 off: the server would otherwise look for the file in the bucket of its configuration.
func (r rancher) restore(file string) hint.Text {
	return hint.F("{%s --cluster-reset --cluster-reset-restore-path=%s --etcd-s3=false --token-file=%s}",
		r.unit.command(), file, r.token())
}

func (r rancher) restoreSteps(file string) []hint.Text {
	stop, start := hint.F("{systemctl stop %s}", r.service), hint.F("{systemctl start %s}", r.service)
	if r.name == "rke2" { // its etcd is a pod, which outlives the service
		kill := hint.F("{rke2-killall.sh}")
		if r.data != r.defaultData() {
			kill = hint.F("{env RKE2_DATA_DIR=%s %s}", r.data, kill)
		}
		stop = hint.F("%s && %s", stop, kill)
	}
	return []hint.Text{
		hint.F("on each server that is a new machine, install %s without starting it, and put its token and configuration back: %s",
			r.name, hint.F("{steward restore kit}").Elsewhere()),
		hint.F("on every server: %s", stop),
		hint.F("on this server, with any line \"server:\" of %s commented out: %s", r.config, r.restore(file)),
		hint.F("when that has ended, on this server: %s", start),
		hint.F("on each other server, one by one, with \"server: https://THIS_SERVER:%s\" and \"token-file: %s\" in its configuration, and no other --server in its unit: {mv -T --backup=numbered %s/server/db %[3]s/server/db.old}; %s",
			r.joinPort, r.token(), r.data, start),
	}
}
