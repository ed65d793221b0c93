package host

import (
	"bytes"
	"fmt"
	"path"
	"slices"
	"strings"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

// Operation is a change to an etcd, or a snapshot of it.
type Operation string

// The operations for which distributions have commands of their own.
const (
	Add      Operation = "add a member"
	Remove   Operation = "remove a member"
	Replace  Operation = "replace a member"
	Restore  Operation = "restore"
	snapshot Operation = "take a snapshot"
	defrag   Operation = "defragment"
	rotate   Operation = "change certificates"
	Other    Operation = "change etcd"
)

// Operations are all operations in the order in which they are shown.
var Operations = []Operation{Add, Remove, Replace, Restore, snapshot, defrag, rotate, Other}

// Distribution is a Kubernetes distribution that manages its etcd.
type Distribution struct {
	Name     string // k3s, RKE2, Talos, OpenShift
	Evidence string // the file by which it was recognised
	// Endpoint and the files for it are how a client on this machine reaches its etcd; "" if unknown.
	Endpoint, CA, Cert, Key string

	native map[Operation]string
	feed   feed
}

// A feed is how an exported snapshot gets to a distribution's own restore.
type feed struct {
	file    string // "" if that restore takes no snapshot
	prepare string // a step between the two commands
}

const exported = "/root/snapshot.db"

// Native returns the distribution's own command for an operation.
func (d *Distribution) Native(op Operation) string {
	if cmd, ok := d.native[op]; ok {
		return cmd
	}
	return "see the documentation of " + d.Name
}

// Refuse returns an error (exit 4) if a distribution manages this machine's etcd. Its hint is the
// distribution's own command.
func (m *Machine) Refuse(op Operation) error { return m.refuseWith(op, "newest") }

// RefuseRestore is Refuse for the restore point that arguments of `steward backup export` select.
func (m *Machine) RefuseRestore(point string) error { return m.refuseWith(Restore, point) }

func (m *Machine) refuseWith(op Operation, point string) error {
	if m.Owner == nil {
		return nil
	}
	advice := m.Owner.Native(op)
	if feed := m.Owner.feed; op == Restore && feed.file != "" {
		advice = fmt.Sprintf("steward backup export %s --to %s --identity FILE; %sthen: %s", point, feed.file,
			feed.prepare, strings.ReplaceAll(advice, "SNAPSHOT", feed.file))
	}
	return fail.Refused(
		fmt.Errorf(
			"cannot %s: %s manages the etcd of this machine (%s exists) and keeps its own record of it", op,
			m.Owner.Name, m.Owner.Evidence),
		hint.Parse(advice))
}

// A mark is how a distribution is recognised: by any of its files.
type mark struct {
	name  string
	files []string
	// shared are files that prove only that the distribution is here: it manages the etcd unless there is
	// another one.
	shared []string
	// release is the ID in /etc/os-release.
	release string
	// tls is the directory with the client certificate for the etcd on this machine.
	tls    string
	feed   feed
	native map[Operation]string
}

func rancher(name, unit, data string) mark {
	return mark{
		name:  name,
		feed:  feed{file: exported},
		tls:   data + "/server/tls/etcd",
		files: []string{data + "/server/db/etcd"},
		shared: []string{
			"/etc/systemd/system/" + unit, "/usr/local/lib/systemd/system/" + unit,
			"/usr/lib/systemd/system/" + unit, data + "/server/tls/etcd",
		},
		native: map[Operation]string{
			Add: "install " + name +
				" as a server on the new machine, with server: https://ANY-SERVER and the " +
				"cluster's token in /etc/rancher/" + name + "/config.yaml: it joins by itself",
			Remove:  "kubectl delete node NAME: " + name + " removes the member by itself",
			Replace: "kubectl delete node NAME, then join a new server to the cluster",
			Restore: name +
				" server --cluster-reset --cluster-reset-restore-path=SNAPSHOT " +
				"--token=TOKEN, with every server stopped",
			snapshot: name + " etcd-snapshot save",
			defrag: "restart the " + strings.TrimSuffix(unit, ".service") +
				" service: it defragments when it starts",
			rotate: name + " certificate rotate, with the service stopped",
			Other:  "write etcd-arg: into /etc/rancher/" + name + "/config.yaml and restart the service",
		},
	}
}

var marks = []mark{
	rancher("k3s", "k3s.service", "/var/lib/rancher/k3s"),
	rancher("rke2", "rke2-server.service", "/var/lib/rancher/rke2"),
	{
		name:    "Talos",
		files:   []string{"/system/state/config.yaml", "/usr/bin/machined", "/sbin/machined"},
		release: "talos",
		feed:    feed{file: "snapshot.db"},
		native: map[Operation]string{
			Add: "talosctl apply-config --insecure --nodes NEW --file controlplane.yaml: it joins by itself",
			Remove: "talosctl etcd leave --nodes NODE, or of a dead one: " +
				"talosctl etcd remove-member ID --nodes ALIVE",
			Replace: "talosctl etcd remove-member ID --nodes ALIVE, " +
				"then talosctl apply-config to the new machine",
			Restore: "talosctl bootstrap --recover-from=SNAPSHOT --nodes ONE, with etcd's data wiped on " +
				"all control plane nodes",
			snapshot: "talosctl etcd snapshot FILE --nodes NODE",
			defrag:   "talosctl etcd defrag --nodes NODE, one after another",
			rotate:   "talosctl rotate-ca",
			Other:    "talosctl edit machineconfig --nodes NODE (cluster.etcd)",
		},
	},
	{
		name: "OpenShift",
		feed: feed{exported, "move it to /home/core/assets/backup as the only snapshot*.db, beside the " +
			"static_kuberesources*.tar.gz of cluster-backup.sh; "},
		files: []string{
			"/etc/kubernetes/manifests/etcd-pod.yaml",
			"/etc/kubernetes/static-pod-resources/etcd-certs", "/usr/local/bin/cluster-restore.sh",
		},
		native: map[Operation]string{
			Add: "add a control plane machine: cluster-etcd-operator adds its member by itself",
			Remove: "oc rsh -n openshift-etcd etcd-NODE, then etcdctl member remove ID, as the " +
				"documentation of unhealthy members says",
			Replace: "follow \"Replacing an unhealthy etcd member\" in the documentation: etcdctl member " +
				"remove, delete the member's secrets, a new machine",
			Restore:  "/usr/local/bin/cluster-restore.sh /home/core/assets/backup, on one control plane host",
			snapshot: "/usr/local/bin/cluster-backup.sh /home/core/assets/backup",
			defrag:   "cluster-etcd-operator defragments by itself",
			rotate:   "cluster-etcd-operator rotates certificates by itself",
			Other:    "oc edit etcd cluster",
		},
	},
	{
		name:  "k0s",
		files: []string{"/var/lib/k0s/etcd"},
		native: map[Operation]string{
			Add:      "k0s token create --role=controller, then k0s controller TOKEN on the new machine",
			Remove:   "k0s etcd leave, on the machine, or with --peer-address for another one",
			Replace:  "k0s etcd leave --peer-address ADDRESS, then k0s controller TOKEN on the new machine",
			Restore:  "k0s restore ARCHIVE",
			snapshot: "k0s backup --save-path DIRECTORY",
		},
	},
}

// kops has no files of its own, but a static pod.
var kops = mark{
	name: "kOps (etcd-manager)",
	feed: feed{exported, "gzip it, and upload it as STORE/NAME/etcd.backup.gz, beside a copy of another " +
		"backup's _etcd_backup.meta; "},
	native: map[Operation]string{
		Add:    "kops edit instancegroup, then kops update cluster --yes",
		Remove: "kops edit cluster (etcdClusters), then kops update cluster --yes",
		Replace: "kops rolling-update cluster --instance-group GROUP --yes: " +
			"etcd-manager replaces the member",
		Restore:  "etcd-manager-ctl --backup-store=STORE restore-backup NAME",
		snapshot: "etcd-manager takes them by itself: etcd-manager-ctl --backup-store=STORE list-backups",
	},
}

// findOwner finds the distribution that manages this machine's etcd.
func (f *finder) findOwner() {
	release, _ := f.Read("/etc/os-release")
	for _, m := range marks {
		files := m.files
		if len(f.m.Etcds) == 0 || m.name == "rke2" && f.m.Manifests == rke2Manifests {
			files = slices.Concat(files, m.shared)
		}
		if m.release != "" && strings.Contains("\n"+string(release), "\nID="+m.release+"\n") {
			files = append(files, "/etc/os-release")
		}
		if i := slices.IndexFunc(files, f.Exists); i >= 0 {
			f.setOwner(m, files[i])
			return
		}
	}
	names := f.List(f.m.Manifests)
	for _, name := range names[:min(len(names), maxManifests)] {
		// The file is called etcd-main.manifest, but runs etcd-manager in every release.
		file := path.Join(f.m.Manifests, name)
		if text, err := f.Read(file); strings.HasPrefix(name, "etcd-manager") ||
			err == nil && bytes.Contains(text, []byte("etcd-manager")) {
			f.setOwner(kops, file)
			return
		}
	}
}

func (f *finder) setOwner(m mark, evidence string) {
	o := &Distribution{Name: m.name, Evidence: evidence, native: m.native, feed: m.feed}
	if m.tls != "" {
		o.Endpoint, o.CA, o.Cert, o.Key = "https://127.0.0.1:2379", m.tls+"/server-ca.crt",
			m.tls+"/client.crt", m.tls+"/client.key"
	}
	f.m.Owner = o
}
