package planner

import (
	"cmp"
	"context"
	"fmt"
	"path"
	"regexp"
	"strings"

	"github.com/coreos/go-semver/semver"

	"etcd-steward/backup/kit"
	"etcd-steward/backup/planstore"
	"etcd-steward/backup/trust"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/conf"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/term"
	"etcd-steward/restore/cluster"
	"etcd-steward/restore/install"
	"etcd-steward/restore/kube"
)

// RefuseOpenPlan refuses a new restore while another plan is open.
func (n *Node) RefuseOpenPlan(ctx context.Context, plans *planstore.Store) error {
	current, err := plans.Current(ctx)
	if current.ID == "" {
		return err
	}
	if !current.Open { // or unreadable: opening the new plan reports that, with the way out
		return nil
	}
	st := current.Status
	if st.Kind == cluster.Kind {
		return fail.Refused(
			fmt.Errorf("a restore is in progress: it was started on %s at %s", st.MadeBy, term.Time(st.Made)),
			hint.F("resume it: %s; undo it: %s", n.Hints.Resume, n.Hints.Rollback))
	}
	return fail.Refused(
		fmt.Errorf("plan %s is still open (%s, made on %s at %s)", current.ID, st.Title, st.MadeBy, term.Time(st.Made)),
		hint.F("make sure that it is not running anywhere, then: {steward plan close %s --force %s}",
			current.ID, "restoring the cluster"))
}

// CheckConfigured wants this machine to have a configured etcd, which a restore keeps. entries are those of
// the restore's map.
func (n *Node) CheckConfigured(m *host.Machine, entries string) error {
	if err := m.Refuse(host.Restore); err != nil {
		return err
	}
	if err := n.checkWrittenKit(entries); err != nil {
		return err
	}
	name := n.EtcdName()
	advice := n.adviseEmpty(entries)
	if len(m.Etcds) == 0 {
		_, err := m.Etcd(name)
		return fail.New(fail.Usage, err, advice)
	}
	e, err := m.Etcd(name)
	if err == nil && e.Bare() && e.Value("data-dir") == "" && install.CheckEmpty(m, e) == nil {
		return n.refuseBare(m, entries) // not even a package's defaults
	}
	return err
}

// refuseBare refuses an etcd that has only its default URLs.
func (n *Node) refuseBare(m *host.Machine, entries string) error {
	e, err := m.Etcd(n.EtcdName())
	if err != nil || !e.Bare() {
		return err
	}
	return fail.New(fail.Usage, fmt.Errorf("%s has no configuration as a member", e.Label()),
		n.adviseEmpty(entries))
}

// preferKit refuses an etcd with default URLs if the cluster has node kits. Then its members had settings,
// and this etcd has merely come with its package.
func (r *Restoration) preferKit(ctx context.Context) error {
	bare := r.refuseBare(r.site.Machine, r.Kit.mapEntries())
	if bare == nil || r.options.Single || !r.mayHaveKit(ctx) {
		return nil
	}
	return &NoMemberError{bare, true}
}

func (r *Restoration) mayHaveKit(ctx context.Context) bool {
	hosts, err := kit.StoreOf(r.site.Repo.Documents()).Hosts(ctx)
	return err != nil || len(hosts) > 0
}

// A NoMemberError reports a machine without an etcd that a plan can stop and start.
type NoMemberError struct {
	error
	// MayHaveKit is false if the repository certainly has no node kit that would bring one.
	MayHaveKit bool
}

// Unwrap returns the cause.
func (e *NoMemberError) Unwrap() error { return e.error }

func (r *Restoration) explainUnconfigured(ctx context.Context, err error) error {
	if m := r.site.Machine; m.HasMember() || m.Owner != nil || fail.ExitCode(err) != fail.Usage {
		return err
	}
	return &NoMemberError{err, r.mayHaveKit(ctx)}
}

// CheckFence checks that this machine can be fenced, before anything is asked.
func CheckFence(m *host.Machine, name string) error {
	e, err := m.Etcd(name)
	if err != nil {
		return err
	}
	_, err = cluster.CheckCanFence(m, e) // its warnings come with those of the whole check
	return err
}

// askTrust lets a person accept the key that signed a backup, if that is all that is in the way. Without a
// terminal, err says which flag does the same.
func (r *Restoration) askTrust(ctx context.Context, err error) error {
	v, ok := trust.VerdictOf(err)
	if !ok || v.State != trust.Unknown || v.Host != "" || !r.Interactive() {
		return err
	}
	r.Note("%v", err)
	// A node kit counts only if the key is pinned to its host.
	name := trust.ClaimedHost(err)
	question := fmt.Sprintf("Was it made by %s? Trust its key for this restore?",
		cmp.Or(name, "one of your masters"))
	if r.Decide(ctx, question) != nil {
		return err
	}
	r.site.Repo.Trust().Ring.AddMore(trust.Pin{Host: cmp.Or(name, "confirmed-master"), Key: v.Key})
	return nil
}

// olderEtcd returns the minor version of this machine's etcd if it is older than the backed-up one, so that
// the data are made for it; else "".
func (r *Restoration) olderEtcd(ctx context.Context) (string, error) {
	e, err := r.site.Machine.Etcd(r.site.Etcd)
	if err != nil {
		return "", err
	}
	have, err := control.EtcdVersion(ctx, r.site.Machine, e)
	if err != nil || have == nil {
		return "", err
	}
	was, err := semver.NewVersion(r.point.Source.EtcdVersion)
	if err != nil || have.Major != was.Major || have.Minor >= was.Minor {
		return "", nil //nolint:nilerr // the backup does not tell
	}
	return fmt.Sprintf("%d.%d", have.Major, have.Minor), nil
}

// apiServerImage matches the image of an API server. Its group is the release of Kubernetes.
var apiServerImage = regexp.MustCompile(`(?:^|/)kube-apiserver(?:-a[mr][dm]64)?:v?(\d+\.\d+\.\d+)`)

// releasesOfPod returns the release of Kubernetes that a pod runs. Other pods than API servers have none.
func releasesOfPod(pod kube.Map) (all []string) {
	for _, container := range pod.Items("spec.containers") {
		if found := apiServerImage.FindStringSubmatch(container.Text("image")); found != nil {
			all = append(all, found[1])
		}
	}
	return all
}

func releasesOfManifest(text []byte) []string {
	var pod map[string]any
	_ = conf.DecodeYAML(text, &pod) // another file leaves the release unknown
	return releasesOfPod(pod)
}

func releasesOfKit(k *kit.Kit) (all []string) {
	for _, e := range k.Entries {
		if path.Dir(e.Path) == k.Manifests {
			all = append(all, releasesOfManifest(e.Data)...)
		}
	}
	return all
}

func releasesOfMachine(m *host.Machine) (all []string) {
	for _, w := range m.Part("kube-apiserver") {
		text, _ := m.Tree().Read(w.File()) // an unreadable file leaves the release unknown
		all = append(all, releasesOfManifest(text)...)
	}
	return all
}

// compareRelease warns if no API server of the restore point had the release of this master's manifest.
// The kit of that time, which may be nil, stands in for a database that names no release.
func (r *Restoration) compareRelease(ctx context.Context, ofThatTime *kit.Kit) {
	own, wanted := releasesOfMachine(r.site.Machine), r.releases
	if len(wanted) == 0 && ofThatTime != nil {
		wanted = releasesOfKit(ofThatTime)
	}
	if !differ(own, wanted) {
		return
	}
	way := hint.Plain("No node kit of that release was found for " + r.Hostname)
	out, _ := r.kitOfPoint(ctx, func(k *kit.Kit) bool {
		has := releasesOfKit(k)
		return len(has) > 0 && !differ(has, wanted)
	})
	if out != nil {
		way = hint.F("On %s: {steward restore kit --set-aside %s}", r.Hostname, out.args)
	}
	r.warn("THIS POINT IS FROM KUBERNETES %s, but %s has the manifests of %s, which a restore keeps. To return "+
		"to that release, first give each master the kubelet and the node kit of that time. %s",
		strings.Join(wanted, " and "), r.Hostname, own[0], way)
}
