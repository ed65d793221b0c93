package host

import (
	"cmp"
	"errors"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"

	"etcd-steward/internal/fail"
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
		native: map[Operation]hint.Text{
			Add: hint.Plain("install " + r.name + " as a server on the new machine, with server: https://ANY-SERVER and the " +
				"cluster's token in " + r.config + ": it joins by itself"),
			Remove:   hint.Plain("kubectl delete node NAME: " + r.name + " removes the member by itself"),
			Replace:  hint.Plain("kubectl delete node NAME, then join a new server to the cluster"),
			Restore:  hint.F("%s%s", r.restore("SNAPSHOT"), prepared),
			reset:    hint.F("%s%s", hint.F("{%s --cluster-reset}", r.unit.command()), prepared),
			snapshot: hint.F("{%s etcd-snapshot save %s}", r.name, moved),
			defrag:   hint.Plain("restart the " + r.service + " service: it defragments when it starts"),
			rotate:   hint.F("{%s certificate rotate %s}, with the service stopped", r.name, moved),
			Other:    hint.Plain("write etcd-arg: into " + r.config + " and restart the service"),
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

// rancherUnit is how systemd starts a server of k3s or RKE2. The installer of k3s stores its options there.
type rancherUnit struct {
	program string
	args    []string // after the program, and with the word "server"
	env     map[string]conf.ServiceVariable
	role    rancherRole // "" if the unit does not show it
}

// rancherRole is the program's command.
type rancherRole string

const (
	rancherServer rancherRole = "server"
	rancherAgent  rancherRole = "agent"
)

// rancherSwitches are the flags without a value that decide on the datastore.
var rancherSwitches = []string{"cluster-init", "disable-etcd"}

// rancherShortFlags are the letters that stand for flags.
var rancherShortFlags = map[string]string{"c": "config", "d": "data-dir", "s": "server", "t": "token"}

// rancherOmitted are the flags and variables that a printed reset does not repeat. It refuses a server's URL,
// and gets the token from a file. The others can be secrets, and it needs none of them. All take a value.
var rancherOmitted = []string{
	"server", "url", "token", "token-file", "cluster-secret", "agent-token", "vpn-auth", "datastore-endpoint",
	"etcd-s3-access-key", "etcd-s3-secret-key", "etcd-s3-session-token", "etcd-s3-proxy",
}

// readRancherUnit returns a plain server if the unit is missing, or does not run the program itself.
func (f *finder) readRancherUnit(program, name string) rancherUnit {
	u := rancherUnit{program: program, args: []string{"server"}}
	index := conf.NewUnitIndex(f.Tree)
	s, err := index.Load(name)
	if err != nil {
		return u
	}
	sp := conf.NewSpecifiers(s.Name, f.m.Hostname).With(f.specifiers)
	u.env, _ = index.Environment(s, sp)
	command, _ := s.Command(u.env, sp) // without arguments after an error
	words := argumentTexts(command.Args)
	at := slices.IndexFunc(words, func(word string) bool { return path.Base(word) == program })
	for _, word := range words[at+1:] {
		if role := rancherRole(word); at >= 0 && (role == rancherServer || role == rancherAgent) {
			u.args, u.role = words[at+1:], role
			break
		}
	}
	return u
}

// rancherFlag returns the long name of the flag in an argument, and the value after its equals sign.
func rancherFlag(arg string) (name, value string, hasValue bool) {
	if !strings.HasPrefix(arg, "-") {
		return "", "", false
	}
	name, value, hasValue = strings.Cut(strings.TrimLeft(arg, "-"), "=")
	return cmp.Or(rancherShortFlags[name], name), value, hasValue
}

// flag returns the last value of a flag; "" without one.
func (u rancherUnit) flag(wanted string) (last string) {
	for i, arg := range u.args {
		name, value, hasValue := rancherFlag(arg)
		switch {
		case name != wanted:
		case hasValue:
			last = value
		case slices.Contains(rancherSwitches, name):
			last = "true"
		case i+1 < len(u.args):
			last = u.args[i+1]
		}
	}
	return last
}

// variable returns the variable that stands for a flag, such as K3S_DATA_DIR.
func (u rancherUnit) variable(flag string) string {
	if flag == "server" {
		flag = "url"
	}
	return u.env[strings.ToUpper(u.program+"_"+strings.ReplaceAll(flag, "-", "_"))].Value
}

// command returns the words that start the server as its unit does, without rancherOmitted.
func (u rancherUnit) command() (words []string) {
	for _, name := range slices.Sorted(maps.Keys(u.env)) {
		flag, own := strings.CutPrefix(strings.ToLower(strings.ReplaceAll(name, "_", "-")), u.program+"-")
		if own && !slices.Contains(rancherOmitted, flag) {
			words = append(words, name+"="+u.env[name].Value)
		}
	}
	if len(words) > 0 {
		words = append([]string{"env"}, words...)
	}
	words = append(words, u.program)
	for i := 0; i < len(u.args); i++ {
		name, _, hasValue := rancherFlag(u.args[i])
		switch {
		case !slices.Contains(rancherOmitted, name):
			words = append(words, u.args[i])
		case !hasValue:
			i++
		}
	}
	return words
}

var (
	onEtcdServer   = hint.Plain("run steward on a server that has the role etcd")
	atExternalEtcd = hint.Plain("run steward where that etcd runs, or pass --endpoints, --cacert, --cert and --key")
	withOwnTools   = hint.Plain("steward backs up only etcd: back that database up with its own tools")
)

func noEtcdError(why string, advice hint.Text) error {
	return fail.New(fail.Usage, errors.New("no etcd on this machine: "+why), advice)
}

// lacks reports whether a file is known not to exist. Only root can look into a server's directory.
func (f *finder) lacks(file string) bool {
	_, err := f.Stat(file)
	return conf.IsMissing(err)
}

// isAgent reports whether the machine is a worker. RKE2 installs both units everywhere, and k3s only one.
func (f *finder) isAgent(r *rancher) bool {
	isInstalled := func(service string) bool {
		return f.Exists(unitDir+"multi-user.target.wants/"+service+".service") ||
			r.name == "k3s" && f.Exists(unitDir+service+".service")
	}
	if !f.lacks(r.data+"/server/tls") || !f.lacks(r.data+"/server/db") {
		return false
	}
	return r.unit.role == rancherAgent ||
		!isInstalled(r.service) && (isInstalled(r.name+"-agent") || f.Exists(r.data+"/agent/client-kubelet.crt"))
}

// whyNoEtcd returns why a server runs no etcd, by the rules with which k3s and RKE2 choose their datastore.
// It returns nil if the server runs one, has lost one, or cannot be looked at.
func (f *finder) whyNoEtcd(r *rancher) error {
	none := func(why string, advice hint.Text) error { return noEtcdError(r.name+" "+why, advice) }
	db, isK3s := r.data+"/server/db", r.name == "k3s"
	sqlite, joins := db+"/state.db", f.rancherSetting(r, "server") != ""
	isDisabled := f.rancherSwitch(r, "disable-etcd")
	// The rest of the endpoint can have a password.
	scheme, _, isExternal := strings.Cut(f.rancherSetting(r, "datastore-endpoint"), "://")
	switch {
	case f.Exists(r.data + "/agent/pod-manifests/etcd.yaml"), isK3s && !isDisabled && !f.lacks(db+"/etcd/member/wal"):
		return nil
	case isExternal && slices.Contains([]string{"http", "https", "unix", "unixs"}, scheme):
		return none("uses the external etcd in its datastore-endpoint", atExternalEtcd)
	case isExternal:
		return none("keeps its data in the database in its datastore-endpoint ("+scheme+")", withOwnTools)
	case isDisabled && !isK3s && !joins && f.Exists(sqlite):
		return none("keeps its data in SQLite, in "+sqlite, withOwnTools)
	case isDisabled:
		return none("is configured with disable-etcd", onEtcdServer)
	case !isK3s || joins || f.rancherSwitch(r, "cluster-init") || !f.Exists(sqlite) || f.hadEtcd(r):
		return nil
	}
	return none("keeps its data in SQLite, in "+sqlite, hint.F(
		"to convert the data to etcd, start k3s with --cluster-init: add \"cluster-init: true\" to %s, then {systemctl restart %s}",
		r.config, r.service))
}

// hadEtcd reports whether an etcd has left files, or has answered `steward setup`. Without its etcd and
// cluster-init, k3s begins an empty SQLite file. The file etcd/name proves nothing: k3s always writes it.
func (f *finder) hadEtcd(r *rancher) bool {
	db := r.data + "/server/db"
	setup, _ := f.Read(unitDir + "stewardd.service.d/50-setup.conf")
	return strings.Contains(string(setup), r.data+"/server/tls/etcd/") ||
		f.Exists(db+"/state.db.migrated") || f.Exists(db+"/etcd/config") || len(f.List(db+"/snapshots")) > 0 ||
		slices.ContainsFunc(f.Glob(db+"/etcd*"), func(dir string) bool { return f.Exists(dir + "/member") })
}

// rancherNode returns the k3s or RKE2 of the machine; nil if it has none, or belongs to another distribution.
func (m *Machine) rancherNode() *rancher {
	if m.Owner != nil {
		return m.Owner.rancher
	}
	return m.rancher
}

// NoEtcd returns why this node of a distribution has no etcd; nil if it has one, or if that is unknown.
func (m *Machine) NoEtcd() error {
	switch r := m.rancherNode(); {
	case len(m.Etcds)+len(m.Missed) > 0:
		return nil
	case r != nil:
		return r.noEtcd
	case m.Owner != nil:
		return nil
	}
	return m.noEtcd
}

// NoEtcd is Machine.NoEtcd for a server. d can be nil.
func (d *Distribution) NoEtcd() error {
	if d == nil || d.rancher == nil {
		return nil
	}
	return d.rancher.noEtcd
}

// clientListener matches a socket in /proc/net/tcp that listens on port 2379.
var clientListener = regexp.MustCompile(`:094B [0:]+ 0A `)

// Listens reports whether a program has etcd's client port. With disable-etcd, k3s has a proxy there.
func (m *Machine) Listens() bool {
	return slices.ContainsFunc([]string{"/proc/net/tcp", "/proc/net/tcp6"}, func(table string) bool {
		text, _ := m.Tree().Head(table, conf.MaxFile) // the kernel lists the listeners first
		return clientListener.Match(text)
	})
}
