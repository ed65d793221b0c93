package planner

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/kit"
	"etcd-steward/backup/revision"
	"etcd-steward/backup/trust"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/term"
	"etcd-steward/restore"
	"etcd-steward/restore/install"
	"etcd-steward/restore/kube"
)

const (
	anotherCA = "THIS MASTER HAS ANOTHER KUBERNETES CA than the backup. Every node, pod and kubeconfig from " +
		"before will be locked out, and no node can join"
	earlierCA = "THE KUBERNETES CA WAS REPLACED between the node kit that waits here and this backup. Only nodes " +
		"and kubeconfigs with the earlier CA will connect, as is right after a mistaken `kubeadm init`"
	anotherAccountKey = "THIS MASTER HAS ANOTHER SERVICE ACCOUNT KEY than its node kit. The tokens of running " +
		"pods will be rejected"
	// kitsTried bounds the versions that are downloaded in search of the backup's CA.
	kitsTried = 10
)

// errKitRestored says that the machine has changed since it was checked.
var errKitRestored = errors.New("the node kit was restored")

// readingAuthorities extends an inspector, which may be nil, to report the facts in a master's database.
func (n *Node) readingAuthorities(inspect restore.Inspector, found func(pointFacts)) restore.Inspector {
	return func(ctx context.Context, db string, first revision.Revision) {
		if inspect != nil {
			inspect(ctx, db, first)
		}
		if len(keysOfMachine(n.Machine()).authorities) == 0 {
			return
		}
		keys := kube.NewKeyring(ctx, kube.KeyringOptions{Root: "/", Note: func(string, ...any) {}})
		facts := factsInDatabase(ctx, db, keys)
		if len(facts.authorities)+len(facts.releases) > 0 { // an etcd for events has none
			found(facts)
		}
	}
}

// warnOfAuthorities is for the masters that join a plan. They rebuild before anything stops.
func (n *Node) warnOfAuthorities(ofBackup pointFacts) {
	if differ(keysOfMachine(n.Machine()).authorities, ofBackup.authorities) {
		term.Warn(n.Note, "%s. To give it its old files: %s", anotherCA,
			hint.F("{steward restore rollback}; find its earlier kit with {steward backup kit --list}; {steward restore kit --set-aside --id ID}"))
	}
}

// compareKeys warns if this master's keys are not those of the backup, as after `kubeadm init`, and offers
// the node kit that has them. Only a person can accept: the keys may have been rotated on purpose.
func (r *Restoration) compareKeys(ctx context.Context) error {
	if len(r.site.Machine.Part("kube-apiserver")) == 0 {
		return nil
	}
	own := keysOfMachine(r.site.Machine)
	out, content := r.kitOfPoint(ctx, func(*kit.Kit) bool { return true })
	r.compareRelease(ctx, content)
	wanted := clusterKeys{}
	if content != nil {
		wanted = keysOfKit(content)
	}
	if len(r.authorities) > 0 {
		wanted.authorities = r.authorities
	}
	if !own.differsFrom(wanted) {
		r.noteUncompared(own, wanted)
		return nil
	}
	text := anotherAccountKey
	if differ(own.authorities, wanted.authorities) {
		text = anotherCA
		waiting := r.waitingKit()
		if waiting.ID != "" && waiting.ID.Time().Before(r.Located().AsOf) {
			text = earlierCA
		}
	}
	if content == nil {
		r.warn("%s. If that is not intended, first copy the old /etc/kubernetes and /var/lib/kubelet/pki here",
			text)
		return nil
	}
	if r.acceptsKit(ctx, text, out) {
		return r.swapKit(ctx, out, content)
	}
	r.warn("%s. If that is not intended, first: %s", text, hint.F("{steward restore kit --set-aside %s}", out.args))
	return ctx.Err()
}

func (r *Restoration) noteUncompared(own, wanted clusterKeys) {
	switch {
	case len(own.authorities) == 0 || len(wanted.authorities) == 0:
		r.Note("not compared with the backup: this master's Kubernetes CA")
	case len(own.accounts) == 0 || len(wanted.accounts) == 0:
		r.Note("not compared, as no node kit fits the backup: the service account key")
	}
}

// kitOfPoint returns this master's trusted kit from the time of the restore point, if that has the backup's
// CA and fits; else nil. The newest one will not do: it may be from after the machine was set up again.
func (r *Restoration) kitOfPoint(ctx context.Context, fits func(*kit.Kit) bool) (*RestoredKit, *kit.Kit) {
	if len(r.ids) == 0 || r.AllowUnsigned {
		return nil, nil
	}
	out, from, err := r.locateKit(ctx)
	if err != nil {
		return nil, nil
	}
	kits := kit.StoreOf(out.repo.Documents())
	versions, _ := kits.History(ctx, from) // the caller says what was not compared
	versions = slices.DeleteFunc(versions, func(k *kit.Manifest) bool {
		return k.Signed.State != trust.Trusted
	})
	at := r.Located().AsOf
	// The newest is first. Those after the point come last, the earliest of them first.
	later := slices.IndexFunc(versions, func(k *kit.Manifest) bool { return !k.Time().After(at) })
	if later < 0 {
		later = len(versions)
	}
	slices.Reverse(versions[:later])
	versions = slices.Concat(versions[later:], versions[:later])
	for _, k := range versions[:min(len(versions), kitsTried)] {
		content, err := out.loadKit(ctx, r.Node, from, k.ID)
		if err == nil && !differ(keysOfKit(content).authorities, r.authorities) && fits(content) {
			return out, content
		}
	}
	return nil, nil
}

func (r *Restoration) acceptsKit(ctx context.Context, why string, k *RestoredKit) bool {
	if !r.Interactive() || r.Yes || r.DryRun || len(k.requests()) > 0 {
		return false
	}
	err := r.Preview(func(page *term.Page) {
		summary{page}.paragraph("", "", fmt.Sprintf("%s. Node kit %s, taken %s, has the old keys. Restoring it "+
			"stops etcd here now, renames its data, and keeps every file that it replaces.", why, k.ID,
			term.Time(k.Time())))
	})
	return err == nil && r.Decide(ctx, "Restore that node kit first?") == nil
}

func (r *Restoration) swapKit(ctx context.Context, out *RestoredKit, content *kit.Kit) error {
	err := r.SetDataAside(ctx, content)
	if err == nil {
		err = r.planWholeKit(out, content)
	}
	if err == nil {
		err = r.becomeMaster(ctx, out, content)
	}
	if err != nil {
		return err
	}
	return errKitRestored
}

// SetDataAside stops this machine's etcds and renames their data, so that it can take a kit. A person must
// have agreed.
func (n *Node) SetDataAside(ctx context.Context, k *kit.Kit) error {
	err := checkKitAddress(k)
	if err != nil {
		return err
	}
	m := n.Machine()
	err = install.HoldEtcds(ctx, control.New(m))
	if err != nil {
		return err
	}
	suffix := disk.AsideSuffix(time.Now())
	for i := range m.Etcds {
		data, err := m.Etcds[i].DataDir()
		if err != nil {
			return err
		}
		wal, _ := m.Etcds[i].WALDir() // "" unless it is set
		for _, dir := range slices.DeleteFunc([]string{data, wal}, func(dir string) bool { return dir == "" }) {
			aside, moved, err := disk.SetAside(m.Path(dir), suffix, disk.Accepted)
			if err != nil {
				return err
			}
			if moved {
				n.Note("renamed %s to %s", dir, aside)
			}
		}
	}
	return nil
}

// clusterKeys are the public keys on which Kubernetes' nodes, kubeconfigs and pods depend. A list is empty if
// it is unknown.
type clusterKeys struct {
	// authorities are the CAs that clients trust, and accounts the keys of service account tokens.
	authorities, accounts []string
}

// differ reports whether two lists are known and have no key in common. During a rotation, one has both.
func differ(a, b []string) bool {
	return len(a) > 0 && len(b) > 0 &&
		!slices.ContainsFunc(a, func(key string) bool { return slices.Contains(b, key) })
}

func (k clusterKeys) differsFrom(other clusterKeys) bool {
	return differ(k.authorities, other.authorities) || differ(k.accounts, other.accounts)
}

func keysIn(pem []byte) []string {
	all := kit.PublicKeys(pem)
	for _, cert := range kit.Certificates(pem) {
		all = append(all, string(cert.RawSubjectPublicKeyInfo))
	}
	return all
}

// addFile adds the keys of a file if a program's flag is one that counts. The controller manager publishes
// its --root-ca-file as kube-root-ca.crt.
func (k *clusterKeys) addFile(flag string, read func() []byte) {
	switch flag {
	case "root-ca-file":
		k.authorities = append(k.authorities, keysIn(read())...)
	case "service-account-key-file", "service-account-signing-key-file":
		k.accounts = append(k.accounts, keysIn(read())...)
	}
}

func keysOfKit(content *kit.Kit) (k clusterKeys) {
	for _, use := range content.Uses {
		e := content.Find(use.Path)
		if e != nil {
			k.addFile(use.Flag, func() []byte { return e.Data })
		}
	}
	return k
}

func keysOfMachine(m *host.Machine) (k clusterKeys) {
	for i := range m.Parts {
		w := &m.Parts[i]
		add := func(flag, value string) {
			k.addFile(flag, func() []byte {
				file, _ := w.HostPath(value)
				text, _ := m.Tree().Read(file) // an unreadable file leaves the keys unknown
				return text
			})
		}
		for flag, s := range w.Settings {
			add(flag, s.Value)
		}
		for _, arg := range w.Launch.Args { // the settings have only the last value of a repeated flag
			flag, value, _ := strings.Cut(strings.TrimLeft(arg.Text, "-"), "=")
			add(flag, value)
		}
	}
	return k
}

// pointFacts are what the database of a restore point says about its masters. A list is empty if unknown.
type pointFacts struct {
	// authorities are the public keys of Kubernetes' CAs, and releases those of the API servers.
	authorities, releases []string
}

// factKey matches the keys of the ConfigMap with the CA that the cluster's clients trust, and of the mirror
// pods of the API servers. Its group is the prefix of all keys.
var factKey = regexp.MustCompile(
	`^(.*/)(?:configmaps/kube-system/kube-root-ca\.crt|pods/kube-system/kube-apiserver-[^/]+)$`)

// factsInDatabase leaves out what it cannot read.
func factsInDatabase(ctx context.Context, db string, keys kube.Decrypter) pointFacts {
	last := map[string]revision.KeyValue{}
	err := dbfile.Read(db, func(f *dbfile.File) error {
		newest, _, err := f.Revisions()
		if err != nil {
			return err
		}
		return f.Records(ctx, 0, newest, false, func(r revision.Record) (bool, error) {
			key, err := r.Key()
			switch {
			case err != nil, !bytes.Contains(key, []byte("/kube-system/kube-")), !factKey.Match(key):
			case !r.Tombstone:
				last[string(key)], err = revision.ParseKeyValue(bytes.Clone(r.Value))
			case bytes.Contains(key, []byte("/pods/")): // a deleted ConfigMap still names the CA
				delete(last, string(key))
			}
			return true, err
		})
	})
	if err != nil {
		return pointFacts{}
	}
	return factsOf(slices.Collect(maps.Values(last)), keys)
}

// factsOf reads values whose keys match factKey.
func factsOf(values []revision.KeyValue, keys kube.Decrypter) (facts pointFacts) {
	for _, kv := range values {
		prefix := string(factKey.FindSubmatch(kv.Key)[1])
		o, ok := kube.NewReader(kube.Options{Prefix: prefix, Keys: keys}).Object(kv)
		if !ok {
			continue
		}
		if decoded, err := o.Decode(); err == nil {
			object := kube.Map(decoded.Object)
			facts.authorities = append(facts.authorities, keysIn([]byte(object.Entry("data", "ca.crt")))...)
			facts.releases = append(facts.releases, releasesOfPod(object)...)
		}
	}
	slices.Sort(facts.releases)
	facts.releases = slices.Compact(facts.releases)
	return facts
}
