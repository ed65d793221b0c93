package host

import (
	"cmp"
	"path"
	"slices"
	"strings"

	"etcd-steward/internal/hint"
	"etcd-steward/internal/host/conf"
)

// rancher is k3s or RKE2. RKE2's server is built from the code of k3s, so both restore alike.
type rancher struct {
	name, service string
	joinPort      string // at which servers join
	data          string // its data-dir
	config        string // its configuration file
	unit          rancherUnit
	joinsIn       string   // the file with its setting "server"
	secretKeys    []string // the EncryptionConfigurations that its API server may use
	noEtcd        error    // why it runs no etcd
}

const unitDir = "/etc/systemd/system/"

// rancherMarks returns the marks of k3s and RKE2, with the settings that they have on this machine.
func (f *finder) rancherMarks() (all []mark) {
	for _, r := range []*rancher{
		{name: "k3s", service: f.k3sService(), joinPort: "6443"},
		{name: "rke2", service: "rke2-server", joinPort: "9345"},
	} {
		r.unit = f.readRancherUnit(r.name, r.service+".service")
		r.config = cmp.Or(r.unit.variable("config-file"), r.unit.flag("config"), r.defaultConfig())
		r.data = path.Join("/", cmp.Or(f.rancherSetting(r, "data-dir"), r.defaultData()))
		if r.name == "k3s" {
			r.joinPort = cmp.Or(f.rancherSetting(r, "supervisor-port"), f.rancherSetting(r, "https-listen-port"),
				r.joinPort)
		}
		if f.isAgent(r) {
			r.noEtcd = noEtcdError("it is an agent of "+r.name, onEtcdServer)
			f.m.rancher = cmp.Or(f.m.rancher, r)
			continue
		}
		r.joinsIn = cmp.Or(f.rancherFileSetting(r, "server").Source, r.config)
		m := r.mark()
		if !slices.ContainsFunc(slices.Concat(m.files, m.shared), f.Exists) {
			continue
		}
		r.secretKeys, r.noEtcd, f.m.rancher = f.findSecretKeys(r), f.whyNoEtcd(r), r
		if r.noEtcd == nil || len(f.m.Etcds) == 0 { // any other etcd here is not the server's
			all = append(all, m)
		}
	}
	return all
}

// k3sService returns the name of the server's unit, which INSTALL_K3S_NAME changes.
func (f *finder) k3sService() string {
	for _, file := range f.Glob(unitDir + "k3s-*.service") {
		if !f.Exists(unitDir+"k3s.service") && f.readRancherUnit("k3s", path.Base(file)).role == rancherServer {
			return strings.TrimSuffix(path.Base(file), ".service")
		}
	}
	return "k3s"
}

// rancherFiles returns the server's configuration files, in the order in which it reads them.
func (f *finder) rancherFiles(r *rancher) []string {
	return append([]string{r.config}, slices.DeleteFunc(f.Glob(r.config+".d/*"), func(file string) bool {
		return !slices.Contains([]string{".yaml", ".yml"}, strings.ToLower(path.Ext(file)))
	})...)
}

func (f *finder) rancherFileSetting(r *rancher, flag string) (last conf.Setting) {
	for _, file := range f.rancherFiles(r) {
		if s := f.readSettings(file)[flag]; s.Value != "" {
			last = s
		}
	}
	return last
}

// rancherSetting returns the value of a server's flag. An argument wins over the files, and they over a
// variable.
func (f *finder) rancherSetting(r *rancher, flag string) string {
	return cmp.Or(r.unit.flag(flag), f.rancherFileSetting(r, flag).Value, r.unit.variable(flag))
}

// rancherSwitch is rancherSetting for a flag that is on or off. The files are YAML 1.1.
func (f *finder) rancherSwitch(r *rancher, flag string) bool {
	return slices.Contains([]string{"true", "t", "1", "yes", "y", "on"}, strings.ToLower(f.rancherSetting(r, flag)))
}

// findSecretKeys returns the file of --secrets-encryption, and those that kube-apiserver-arg names.
func (f *finder) findSecretKeys(r *rancher) []string {
	files, args := []string{r.data + "/server/cred/encryption-config.json"}, slices.Clone(r.unit.args)
	for _, file := range f.rancherFiles(r) {
		s := f.readSettings(file)
		args = append(args, conf.SplitList(s["kube-apiserver-arg"].Value+","+s["kube-apiserver-arg+"].Value)...)
	}
	for _, arg := range args {
		if _, file, _ := strings.Cut(arg, "encryption-provider-config="); path.IsAbs(file) {
			files = append(files, file)
		}
	}
	return files
}

// ServerFiles returns what a restore of this machine's k3s or RKE2 needs, and the files that can have the
// keys of its Secrets. The server need not own the etcd.
func (m *Machine) ServerFiles() (keep, secretKeys []string) {
	if r := m.rancherNode(); r != nil && r.secretKeys != nil {
		return r.mark().keep, r.secretKeys
	}
	return nil, nil
}

// readSettings returns nil if a YAML file cannot be read, as by stewardd's user.
func (f *finder) readSettings(file string) conf.Settings {
	text, err := f.Read(file)
	if err != nil {
		return nil
	}
	settings, _ := conf.ReadEtcdYAML(text, file)
	return settings
}

func (r *rancher) defaultConfig() string { return "/etc/rancher/" + r.name + "/config.yaml" }

func (r *rancher) defaultData() string { return "/var/lib/rancher/" + r.name }

// token is the file without which a snapshot is useless: it decrypts the certificates in it.
func (r *rancher) token() string { return r.data + "/server/token" }

func (r *rancher) mark() mark {
	unit, tls := r.service+".service", r.data+"/server/tls/etcd"
	own := unitDir + unit
	var moved []string
	if r.data != r.defaultData() {
		moved = []string{"--data-dir", r.data}
	}
	prepared := ", with every server stopped, and any line \"server:\" of " + r.joinsIn + " commented out"
	return mark{
		name: r.name, rancher: r, unit: unit, feed: feed{file: exported},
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
			Restore:  r.restore("SNAPSHOT").String() + prepared,
			reset:    hint.F("{%s --cluster-reset}", r.unit.command()).String() + prepared,
			snapshot: hint.F("{%s etcd-snapshot save %s}", r.name, moved).String(),
			defrag:   "restart the " + r.service + " service: it defragments when it starts",
			rotate:   hint.F("{%s certificate rotate %s}, with the service stopped", r.name, moved).String(),
			Other:    "write etcd-arg: into " + r.config + " and restart the service",
		},
	}
}

// restore repeats the unit's command, since the reset registers the member under the address that it is
// given. It turns S3 off: the server would otherwise look for the file in the bucket of its configuration.
func (r *rancher) restore(file string) hint.Text {
	return hint.F("{%s --cluster-reset --cluster-reset-restore-path=%s --etcd-s3=false --token-file=%s}",
		r.unit.command(), file, r.token())
}

func (r *rancher) restoreSteps(file string) []hint.Text {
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
		hint.F("on this server, with any line \"server:\" of %s commented out: %s", r.joinsIn, r.restore(file)),
		hint.F("when that has ended, on this server: %s", start),
		hint.F("on each other server, one by one, with \"server: https://THIS_SERVER:%s\" and \"token-file: %s\" in its configuration, and no other --server in its unit: {mv -T --backup=numbered %s/server/db %[3]s/server/db.old}; %s",
			r.joinPort, r.token(), r.data, start),
	}
}
