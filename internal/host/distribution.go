package host

import (
	"bytes"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host/conf"
	"etcd-steward/internal/term"
)

// Operation is a change to an etcd, or a snapshot of it.
type Operation string

// The operations for which distributions have commands of their own.
const (
	Add      Operation = "add a member"
	Remove   Operation = "remove a member"
	Replace  Operation = "replace a member"
	Restore  Operation = "restore"
	reset    Operation = "recover a survivor"
	snapshot Operation = "take a snapshot"
	defrag   Operation = "defragment"
	rotate   Operation = "change certificates"
	Other    Operation = "change etcd"
)

// Operations are all operations in the order in which they are shown.
var Operations = []Operation{Add, Remove, Replace, Restore, reset, snapshot, defrag, rotate, Other}

// Distribution is a Kubernetes distribution that manages its etcd.
type Distribution struct {
	Name     string // k3s, RKE2, Talos, OpenShift
	Evidence string // the file by which it was recognised
	// Endpoint and the files for it are how a client on this machine reaches its etcd; "" if unknown.
	Endpoint, CA, Cert, Key string
	// Settings are those that it has written for its etcd; nil if unknown.
	Settings conf.Settings
	// Unit is the systemd unit whose journal has etcd's log; "" if there is none.
	Unit string
	// Keep are the files that its restore needs on a new machine, beside a snapshot. They are secret.
	Keep []string
	// DataDir is that of its etcd; "" if unknown.
	DataDir string
	// Controller is nil unless it is k0s, and runs its own etcd.
	Controller *Controller

	native  map[Operation]hint.Text
	feed    feed
	rancher *rancher
}

// A feed is how an exported snapshot gets to a distribution's own restore.
type feed struct {
	file    string
	prepare string // a step between the two commands
}

const exported = "/root/snapshot.db"

// Native returns the distribution's own command for an operation.
func (d *Distribution) Native(op Operation) hint.Text {
	if err := d.NoEtcd(); err != nil {
		return hint.F("%v; %s", err, fail.AdviceOf(err))
	}
	return d.native[op].Or(hint.F("see the documentation of %s", d.Name))
}

// Refuse returns an error (exit 4) if a distribution manages this machine's etcd. Its hint is the
// distribution's own command.
func (m *Machine) Refuse(op Operation) error { return m.refuseWith(op, ExportArgs(nil)) }

// RefuseRestore is Refuse for the restore point that arguments of `steward backup export` select.
func (m *Machine) RefuseRestore(point []string) error { return m.refuseWith(Restore, point) }

// RefuseFile is Refuse for the restore of a snapshot file.
func (m *Machine) RefuseFile(file string) error {
	err := m.Refuse(Restore)
	if err == nil {
		return nil
	}
	return fail.Hint(err, hint.Join("; ", m.Owner.RestoreSteps(file)...))
}

func (m *Machine) refuseWith(op Operation, point []string) error {
	if m.Owner == nil {
		return nil
	}
	if err := m.Owner.NoEtcd(); err != nil {
		return fail.Refused(fmt.Errorf("cannot %s: %w", op, err), fail.AdviceOf(err))
	}
	advice := m.Owner.Native(op)
	if op == Restore {
		advice = hint.Join("; ", m.Owner.RestoreAdvice(point)...)
	}
	return fail.Refused(
		fmt.Errorf("cannot %s: %s manages the etcd of this machine (%s exists)", op, m.Owner.Name, m.Owner.Evidence),
		advice)
}

// RestoreAdvice returns all steps that restore the point which arguments of `steward backup export` select.
func (d *Distribution) RestoreAdvice(point []string) []hint.Text {
	var identity []string
	if !slices.Contains(point, "--identity") {
		identity = []string{"--identity", "FILE"}
	}
	if d.Controller != nil {
		if !strings.HasPrefix(point[0], "--") {
			point = append([]string{"--id"}, point...)
		}
		return d.Controller.RestoreSteps("this controller", slices.Concat(point, identity))
	}
	export := hint.F("{steward backup export %s --to %s %s --bump-revision auto}", point, d.feed.file, identity)
	return append([]hint.Text{export}, d.RestoreSteps(d.feed.file)...)
}

// RestoreSteps returns how the distribution restores an exported snapshot, and how the backups then go on.
func (d *Distribution) RestoreSteps(file string) []hint.Text {
	if d.NoEtcd() != nil {
		return []hint.Text{d.Native(Restore)}
	}
	if d.Controller != nil {
		return d.Controller.RestoreSteps("this controller", []string{"--from-file", file})
	}
	steps := []hint.Text{hint.Plain(d.feed.prepare + "then: " +
		strings.ReplaceAll(d.Native(Restore).String(), "SNAPSHOT", term.ShellWord(file)))}
	if d.rancher != nil {
		steps = d.rancher.restoreSteps(file)
	}
	return append(steps, hint.F("finally, to go on with the backups: {steward backup create --adopt}"))
}

// Controller returns nil unless k0s runs the etcd of this machine.
func (m *Machine) Controller() *Controller {
	if m.Owner == nil {
		return nil
	}
	return m.Owner.Controller
}

// Token returns the file with the cluster's token, for k3s and RKE2; else "".
func (d *Distribution) Token() string {
	if d.rancher == nil {
		return ""
	}
	return d.rancher.token()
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
	// ca, cert and key are the files of a client of the etcd on this machine.
	ca, cert, key string
	unit          string
	keep          []string
	feed          feed
	native        map[Operation]hint.Text
	rancher       *rancher

	dataDir    string
	controller *Controller
}

var marks = []mark{
	{
		name:    "Talos",
		files:   []string{"/system/state/config.yaml", "/usr/bin/machined", "/sbin/machined"},
		release: "talos",
		feed:    feed{file: "snapshot.db"},
		native: map[Operation]hint.Text{
			Add: hint.Plain("talosctl apply-config --insecure --nodes NEW --file controlplane.yaml: it joins by itself"),
			Remove: hint.Plain("talosctl etcd leave --nodes NODE, or of a dead one: " +
				"talosctl etcd remove-member ID --nodes ALIVE"),
			Replace: hint.Plain("talosctl etcd remove-member ID --nodes ALIVE, " +
				"then talosctl apply-config to the new machine"),
			Restore: hint.Plain("talosctl bootstrap --recover-from=SNAPSHOT --nodes ONE, with etcd's data wiped on " +
				"all control plane nodes"),
			snapshot: hint.Plain("talosctl etcd snapshot FILE --nodes NODE"),
			defrag:   hint.Plain("talosctl etcd defrag --nodes NODE, one after another"),
			rotate:   hint.Plain("Talos issues etcd's certificates from cluster.etcd.ca: talosctl edit machineconfig --nodes NODE"),
			Other:    hint.Plain("talosctl edit machineconfig --nodes NODE (cluster.etcd)"),
		},
	},
	{
		name: "OpenShift",
		keep: []string{"static_kuberesources*.tar.gz of cluster-backup.sh"},
		feed: feed{exported, "move it to /home/core/assets/backup as the only snapshot*.db, beside the " +
			"static_kuberesources*.tar.gz of cluster-backup.sh; "},
		files: []string{
			"/etc/kubernetes/manifests/etcd-pod.yaml",
			"/etc/kubernetes/static-pod-resources/etcd-certs", "/usr/local/bin/cluster-restore.sh",
		},
		native: map[Operation]hint.Text{
			Add: hint.Plain("add a control plane machine: cluster-etcd-operator adds its member by itself"),
			Remove: hint.Plain("oc rsh -n openshift-etcd etcd-NODE, then etcdctl member remove ID, as the " +
				"documentation of unhealthy members says"),
			Replace: hint.Plain("follow \"Replacing an unhealthy etcd member\" in the documentation: etcdctl member " +
				"remove, delete the member's secrets, a new machine"),
			Restore:  hint.Plain("/usr/local/bin/cluster-restore.sh /home/core/assets/backup, on one control plane host"),
			snapshot: hint.Plain("/usr/local/bin/cluster-backup.sh /home/core/assets/backup"),
			defrag:   hint.Plain("cluster-etcd-operator defragments by itself"),
			rotate:   hint.Plain("cluster-etcd-operator rotates certificates by itself"),
			Other:    hint.Plain("oc edit etcd cluster"),
		},
	},
}

// kops has no files of its own, but a static pod.
var kops = mark{
	name: "kOps (etcd-manager)",
	feed: feed{exported, "gzip it, and upload it as STORE/NAME/etcd.backup.gz, beside a copy of another " +
		"backup's _etcd_backup.meta; "},
	native: map[Operation]hint.Text{
		Add:    hint.Plain("kops edit instancegroup, then kops update cluster --yes"),
		Remove: hint.Plain("kops edit cluster (etcdClusters), then kops update cluster --yes"),
		Replace: hint.Plain("kops rolling-update cluster --instance-group GROUP --yes: " +
			"etcd-manager replaces the member"),
		Restore:  hint.Plain("etcd-manager-ctl --backup-store=STORE restore-backup NAME"),
		snapshot: hint.Plain("etcd-manager takes them by itself: etcd-manager-ctl --backup-store=STORE list-backups"),
	},
}

// findOwner finds the distribution that manages this machine's etcd.
func (f *finder) findOwner() {
	release, _ := f.Read("/etc/os-release")
	for _, m := range slices.Concat(f.rancherMarks(), marks, []mark{f.k0sMark()}) {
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
	o := &Distribution{
		Name: m.name, Evidence: evidence, Unit: m.unit, Keep: m.keep, native: m.native, feed: m.feed,
		rancher: m.rancher, DataDir: m.dataDir, Controller: m.controller,
	}
	if m.ca != "" {
		o.Endpoint, o.CA, o.Cert, o.Key = "https://127.0.0.1:2379", m.ca, m.cert, m.key
	}
	if m.rancher != nil {
		o.DataDir = m.rancher.data + "/server/db/etcd"
		o.Settings = f.readSettings(m.rancher.data + "/server/db/etcd/config")
		if strings.Contains(o.Settings["listen-client-urls"].Value, "//[::1]:2379") { // with an IPv6 service-cidr
			o.Endpoint = "https://[::1]:2379"
		}
	}
	f.m.Owner = o
}

// findRKE1 notes the etcd of RKE1, a container that only docker knows, by its certificates.
func (f *finder) findRKE1() {
	files := f.Glob("/etc/kubernetes/ssl/kube-etcd-*.pem")
	if len(files) > 0 && len(f.m.Etcds)+len(f.m.Missed) == 0 {
		f.noteMissed("RKE1", files[0], errors.New("no unit, manifest or container names it"))
	}
}

// operationOf returns the operation of a steward command that is refused where a distribution manages etcd.
func operationOf(c hint.Command) (Operation, bool) {
	if len(c.Words) < 2 || c.Words[0] != "steward" {
		return "", false
	}
	name := strings.Join(c.Words[1:min(3, len(c.Words))], " ")
	switch {
	case name == "member add":
		return Add, true
	case name == "member remove":
		return Remove, true
	case name == "member replace":
		return Replace, true
	case name == "restore plan":
		return Restore, true
	case name == "restore survivor":
		return reset, true
	case name == "member update", name == "member promote", c.Words[1] == "upgrade":
		return Other, true
	case c.Words[1] == "tls" && name != "tls check":
		return rotate, true
	}
	return "", false
}

// NeedsAdapting reports whether advice has a command that [Distribution.Adapt] would replace.
func NeedsAdapting(advice hint.Text) bool {
	return slices.ContainsFunc(advice.Commands(), func(c hint.Command) bool {
		_, refused := operationOf(c)
		return refused || c.Words[0] == "kubectl"
	})
}

// Adapt replaces the commands in advice that are refused here by the distribution's own. d can be nil.
func (d *Distribution) Adapt(advice hint.Text) hint.Text {
	if d == nil {
		return advice
	}
	return advice.Replace(func(c hint.Command) (hint.Text, bool) {
		if d.Controller != nil {
			if own, differs := d.Controller.adapt(c); differs || c.Is("restore survivor") {
				return own, differs
			}
		}
		op, refused := operationOf(c)
		if op == Restore && !slices.Contains(c.Words, "--from-file") { // a file needs no export
			return hint.F("export the data, with --identity FILE if they are encrypted, and follow the printed steps: {steward backup export %s --to %s --bump-revision auto}",
				ExportArgs(c.Words[3:]), d.feed.file), true
		}
		return d.Native(op), refused
	})
}

// ExportArgs turns the flags of a restore into the arguments of an export of the same point from the same
// store. It keeps each flag that it does not know.
func ExportArgs(flags []string) []string {
	var id, args []string
	hasMoment := false
	for len(flags) > 0 {
		end := 1
		if len(flags) > 1 && !strings.HasPrefix(flags[1], "--") {
			end = 2
		}
		name, _, _ := strings.Cut(flags[0], "=")
		switch name {
		case "--id":
			id = []string{strings.TrimPrefix(flags[end-1], "--id=")}
		case "--map", "--server-version": // about the new cluster, which the distribution makes
		default:
			hasMoment = hasMoment || name == "--to-revision" || name == "--to-time"
			args = append(args, flags[:end]...)
		}
		flags = flags[end:]
	}
	if id == nil && !hasMoment {
		// As in a restore. The argument "newest" would leave out every change after the last snapshot.
		return append([]string{"--to-revision", "newest"}, args...)
	}
	return append(id, args...)
}
