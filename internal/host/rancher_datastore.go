package host

import (
	"errors"
	"regexp"
	"slices"
	"strings"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host/conf"
)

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
