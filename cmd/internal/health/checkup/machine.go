package checkup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/kit"
	"etcd-steward/backup/recorder"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/standby"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/health"
	"etcd-steward/cmd/internal/setup"
	"etcd-steward/internal/address"
	"etcd-steward/internal/host"
	"etcd-steward/internal/rootdir"
)

// untrustedKey returns this machine's key if it signs backups that other machines with the same configuration
// would not restore. A machine trusts its own key, so nothing else shows that here.
func (k *Checkup) untrustedKey(r reader) *health.UntrustedKey {
	p := r.repo.Trust()
	if !p.IsOutsider() {
		return nil
	}
	line, _ := k.Config.PublicKey()
	own, err := trust.ParsePin(line)
	if err != nil {
		return nil // this user has no key to sign with
	}
	scheduled := r.Memory.Store != "" && !k.Cluster.Schedules().Snapshot.IsNever()
	signs := scheduled || r.Newest != nil && r.Newest.Signed.Key == own.Key
	if !signs {
		return nil
	}
	return &health.UntrustedKey{
		Host: own.Host, Key: own.Key.String(),
		Roster: p.RosterKey != trust.Key{}, List: len(k.Config.Trust.Operators) > 0,
		Revoked: p.CheckOwnKey(),
	}
}

// addTrust adds the revocations, and the identity that setup has left on this master.
func (k *Checkup) addTrust(b *health.Backup, p *trust.Policy) {
	for _, u := range p.Unverified() {
		b.Unverified = append(b.Unverified, u.String())
	}
	pins := p.Pins()
	for _, pin := range pins {
		isLeft := func(o trust.Pinned) bool { return o.Host == pin.Host && o.Revoked.IsZero() }
		if !slices.ContainsFunc(pins, isLeft) {
			b.Revoked = append(b.Revoked, pin.Host)
		}
	}
	if k.StateDir == "" || k.Config.Trust.RosterKey == "" || k.masterName() == "" {
		return
	}
	for _, f := range setup.IdentitiesLeft(k.StateDir) {
		if !b.Rehearsal.IdentityOnMaster || f.Path != k.Config.Encryption.IdentityFile {
			b.Rehearsal.IdentityLeft, b.Rehearsal.IdentityWritten = f.Path, f.Written
		}
	}
}

// CAKeys returns the private keys of authorities that a master's node kit has only with kit.ca_keys.
func CAKeys(m *host.Machine) []string {
	if os.Geteuid() == 0 {
		if k, err := kit.Collect(m, kit.Options{}); err == nil {
			return k.OmittedCAKeys()
		}
	}
	if m.Owner != nil && m.Owner.Token() != "" {
		return []string{m.Owner.Token()}
	}
	if k0s := m.Controller(); k0s != nil {
		return k0s.CAKeys()
	}
	// The daemon can read neither manifests nor keys, but it sees the names that kubeadm uses.
	const dir = "/etc/kubernetes/pki/"
	return slices.DeleteFunc([]string{dir + "ca.key", dir + "etcd/ca.key", dir + "front-proxy-ca.key"},
		func(name string) bool { return !m.Tree().Exists(name) })
}

// UndecidedCAKeys returns the CAKeys that this master's kit omits although nobody has chosen so.
func UndecidedCAKeys(cfg *config.Config, cl *config.Cluster, m *host.Machine) []string {
	if m == nil || cfg.Encryption.None || cl.CAKeysChosen() {
		return nil
	}
	return CAKeys(m)
}

// unprotected returns the etcds beside the first cluster's that belong to no configured cluster. It names
// none whose settings this user cannot read.
func (k *Checkup) unprotected() (names []string) {
	cfg := k.Config
	if cfg.Path() != config.DefaultPath || k.Cluster != &cfg.Clusters[0] || cfg.Selected() != "" {
		return nil
	}
	own := k.Machine.EtcdFor(k.Cluster.Endpoints)
	if own == nil {
		return nil
	}
	for _, e := range k.Machine.Beside(own) {
		if e.Unclear == nil && cfg.ClusterOf(e) == "" {
			names = append(names, e.Name)
		}
	}
	return names
}

// renameShown is how long an earlier name is reported once setup has nothing left to do.
const renameShown = 30 * 24 * time.Hour

// readRename finds the last other name under which this machine's stewardd has backed up the same etcd in
// the same store. It uses the daemon's memory, because a master's keys may reach only its own repository.
func (k *Checkup) readRename(ctx context.Context, r reader) (found *health.ClusterRename) {
	if r.Newest == nil {
		return nil
	}
	dir, parent := filepath.Dir(k.Cluster.MemoryFile()), strings.TrimSuffix(r.Backup.Store, r.repo.Cluster())
	files, _ := rootdir.Names(dir) // only root and the daemon can read it
	var last time.Time
	for _, file := range files {
		name, isMemory := strings.CutSuffix(file, ".json")
		isConfigured := func(cl config.Cluster) bool { return cl.Name == name }
		if !isMemory || slices.ContainsFunc(k.Config.Clusters, isConfigured) {
			continue
		}
		m, _ := repo.LoadMemory(filepath.Join(dir, file))
		isSameEtcd := strings.HasPrefix(m.Newest.Manifest, r.Newest.Timeline.Cluster.String()+"-")
		if isSameEtcd && m.Store == k.location(parent+name) && m.Newest.ID.Time().After(last) {
			last, found = m.Newest.ID.Time(), &health.ClusterRename{Name: name, Repository: parent + name}
		}
	}
	if found != nil && k.Config.Trust.RosterKey != "" && k.Cluster.Secondary == "" {
		_, err := coord.ReadRoster(ctx, r.repo.Documents(), r.repo.Trust().RosterKey)
		found.NeedsSetup = errors.Is(err, coord.ErrNoRoster) || errors.Is(err, coord.ErrForeignRoster)
	}
	if found != nil && !found.NeedsSetup && r.Backup.Read.Sub(last) > renameShown {
		return nil
	}
	return found
}

// location returns how a memory names a repository of the configured store.
func (k *Checkup) location(repository string) string {
	if server := k.Config.Stores().Server(); server != "" {
		return repository + " at " + server
	}
	return repository
}

// spooledBeyond describes the changes in this machine's spool that a catalog lacks; "" if there are none.
// Another master may have recorded the same ones.
func (k *Checkup) spooledBeyond(c *repo.Catalog) string {
	if k.Cluster == nil || k.Config.Path() == "" || !k.Cluster.Records() {
		return ""
	}
	dir := k.Cluster.ChangesDir()
	waiting := recorder.SpooledThrough(dir)
	for _, s := range c.Segments {
		if s.Last >= waiting[s.Timeline] {
			delete(waiting, s.Timeline)
		}
	}
	for _, e := range c.Backups() {
		if e.Revision >= waiting[e.Timeline] {
			delete(waiting, e.Timeline)
		}
	}
	var all []string
	for t, last := range waiting {
		all = append(all, fmt.Sprintf("up to revision %d of timeline %s, in %s", last, t, dir))
	}
	slices.Sort(all)
	return strings.Join(all, "; ")
}

func (k *Checkup) standby() *health.Standby { return ReadStandby(k.Cluster.StandbyDir()) }

// ReadStandby returns the state of the standby in dir; nil if dir is "", or if this user cannot read it.
func ReadStandby(dir string) *health.Standby {
	if dir == "" {
		return nil
	}
	s, err := standby.ReadStatus(dir)
	switch {
	case errors.Is(err, fs.ErrPermission):
		return nil
	case err != nil:
		return &health.Standby{Problem: err.Error()}
	}
	return StandbyOf(s)
}

// StandbyOf converts a standby's status for package health.
func StandbyOf(s standby.Status) *health.Standby {
	out := &health.Standby{
		Revision: int64(s.Revision), Updated: s.Updated, Proven: s.Proven,
		ProvenRevision: int64(s.ProvenRevision), Problem: s.Problem,
	}
	if s.Divergence != nil {
		out.Divergence = s.Divergence.String()
	}
	return out
}

// usualDataDir is that of kubeadm, kubespray and etcd's packages.
const usualDataDir = "/var/lib/etcd"

// sharedDataDir returns the data directory of this machine's member if the store and all its copies are on
// the same file system, else "".
func (k *Checkup) sharedDataDir() string {
	stores := []string{store.Directory(k.Config.Store)}
	for _, cp := range k.Config.Stores().Spares() {
		stores = append(stores, store.Directory(cp.Store))
	}
	if k.Machine == nil || slices.Contains(stores, "") {
		return ""
	}
	for _, endpoint := range k.Cluster.Endpoints {
		dir := k.dataDirAt(endpoint)
		if dir != "" && !slices.ContainsFunc(stores, func(s string) bool { return !onOneDevice(s, dir) }) {
			return dir
		}
	}
	return ""
}

// dataDirAt returns the data directory of the member at an endpoint; "" if that is elsewhere, or unknown.
func (k *Checkup) dataDirAt(endpoint string) string {
	if e := k.Machine.EtcdAt([]string{endpoint}); e != nil {
		dir, _ := e.DataDir()
		return dir
	}
	if !strings.Contains(endpoint, "://") {
		endpoint = "http://" + endpoint
	}
	u, err := url.Parse(endpoint)
	if err != nil || !address.IsHere(endpoint) {
		return ""
	}
	if dir := openDataDir(u.Port()); dir != "" || u.Port() != defaultPort {
		return dir
	}
	return usualDataDir // stewardd's unit can read neither root's manifests nor other users' processes
}

const defaultPort = "2379"

var listenFlag = regexp.MustCompile(`-listen-client-urls[=\x00]([^\x00]*)`)

// openDataDir returns the data directory of an etcd that was started by hand, by the database that it has
// open.
func openDataDir(port string) string {
	processes, _ := filepath.Glob("/proc/[0-9]*")
	network, _ := os.Readlink("/proc/self/ns/net")
	for _, p := range processes {
		if name, _ := os.ReadFile(p + "/comm"); !strings.HasPrefix(string(name), "etcd") {
			continue
		}
		if its, _ := os.Readlink(p + "/ns/net"); its != network { // there, the port is another one
			continue
		}
		args, _ := os.ReadFile(p + "/cmdline")
		listens := ":" + defaultPort
		if m := listenFlag.FindSubmatch(args); m != nil {
			listens = string(m[1])
		}
		if !strings.Contains(listens+",", ":"+port+",") {
			continue
		}
		open, _ := filepath.Glob(p + "/fd/*")
		for _, fd := range open {
			file, _ := os.Readlink(fd)
			// In a container, the same path can be another directory.
			if dir, ok := strings.CutSuffix(file, "/member/snap/db"); ok && onOneDevice(fd, file) {
				return dir
			}
		}
	}
	return ""
}

func onOneDevice(a, b string) bool {
	var x, y unix.Stat_t
	return unix.Stat(a, &x) == nil && unix.Stat(b, &y) == nil && x.Dev == y.Dev
}
