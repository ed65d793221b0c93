package change

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/coreos/go-semver/semver"

	"etcd-steward/internal/address"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/term"
	"etcd-steward/internal/wait"
	"etcd-steward/membership"
	"etcd-steward/membership/pki/certfile"
)

// Thresholds for a new machine (etcd-procedures, D).
const (
	diskTimes = 3 // the database's size: the incoming snapshot, the database, and its growth
	skewMax   = 5 * time.Second
	fsyncSlow = 10 * time.Millisecond
	fsyncs    = 60
)

// checkMachine checks that this machine can be the new member, before the cluster is changed. It reports all
// problems, except those that another one hides.
func (l *local) checkMachine(ctx context.Context) error {
	peerURL := l.basis.Adds.PeerURL
	if err := address.CheckHere(peerURL); err != nil {
		return err
	}
	if l.etcd != nil {
		if err := l.etcd.Changeable(); err != nil {
			return err
		}
	}
	var found problems
	w, err := l.wanted(l.basis, "", l.etcd)
	awaitsCertificates := l.isDryRun && w.etcd != nil && l.getsCertificates(w.etcd)
	complete := !awaitsCertificates && found.passes(err)
	e, clientURL := w.etcd, w.settings["advertise-client-urls"] // as it will be
	l.checkVacant(ctx, &found, e)
	if e == nil {
		l.checkPorts(ctx, &found, []string{peerURL, clientURL})
		return found.err()
	}
	l.checkPorts(ctx, &found, slices.Concat(e.URLs("listen-peer-urls"), e.URLs("listen-client-urls")))
	found.add(l.checkProgram(ctx, w), l.checkKubelet(ctx, e), l.checkDisk(ctx, e))
	if awaitsCertificates {
		l.Say("not checked: the connections to the other members, which need the new certificates")
	}
	if uid, gid, err := control.RunsAs(l.Machine, e); found.passes(err) {
		found.add(control.CheckWAL(l.Machine, e, uid, gid), l.checkReadable(e, uid, gid))
	}
	if complete {
		found.add(host.CheckServerTLS(l.Machine, e, clientURL, l.access.TLS))
		l.checkPeers(ctx, &found, e)
	}
	return found.err()
}

// getsCertificates reports whether the steps before the check would issue any for an etcd.
func (l *local) getsCertificates(e *host.Workload) bool {
	_, signs := l.Plan.Step(membership.ActionRequestCertificates)
	layout, err := l.layoutOf(e)
	isMissing := func(p certfile.Pair) bool { return !l.Machine.Tree().Exists(p.Cert) }
	return signs && err == nil && slices.ContainsFunc(layout.Pairs, isMissing)
}

// checkVacant wants no process and no data in the way of an etcd, which is nil if it cannot be set up.
func (l *local) checkVacant(ctx context.Context, found *problems, e *host.Workload) {
	stray := l.isStray(l.etcd, l.basis)
	_, stopsFirst := l.Plan.Step(membership.ActionStopReplaced)
	willStop := l.isDryRun && stopsFirst && isMember(l.etcd, l.basis.Removed())
	if stray {
		found.add(l.mayStopStray(ctx))
	} else if !willStop {
		found.add(l.checkIdle(ctx, l.etcd))
	}
	if e != nil && (!stray || e.Value("data-dir") != l.etcd.Value("data-dir")) {
		found.add(l.checkData(e, l.basis))
	}
	_, err := l.weighData(ctx)
	found.add(err)
}

// weighData returns why what [Host.checkData] has let pass may be renamed. etcd must be stopped, so the
// answer holds for the rest of the run.
func (l *local) weighData(ctx context.Context) (_ disk.Reason, err error) {
	if s := l.site; s.weighed == "" && s.CheckData != nil {
		s.weighed, err = s.CheckData(ctx)
	}
	return l.site.weighed, err
}

// checkPorts wants the port of each URL free, but for this machine's etcd, which checkVacant judges.
func (l *local) checkPorts(ctx context.Context, found *problems, urls []string) {
	var taken []string
	for _, u := range urls {
		if !strings.HasPrefix(u, "http") || host.SharePort(taken, []string{u}) {
			continue
		}
		err := checkPort(ctx, u)
		if err != nil && l.etcd != nil && hasPortOf(l.etcd, u) {
			if l.checkIdle(ctx, l.etcd) != nil {
				continue
			}
			err = checkPort(ctx, u) // an etcd that keeps crashing may have had it a moment ago
		}
		if !found.passes(err) {
			taken = append(taken, u)
		}
	}
}

// checkIdle wants no etcd to run here.
func (h *Host) checkIdle(ctx context.Context, e *host.Workload) error {
	if e == nil {
		return nil
	}
	process, err := h.Control.Process(ctx, e)
	if err == nil && process != "" {
		err = fail.Refused(fmt.Errorf("%s runs here already (%s)", e.Name, process),
			"if it is not needed, stop it ("+e.ByHand()+") and run the same command again")
	}
	return err
}

// checkData wants the data directory empty, or with the removed member's data, or the permission to rename
// it.
func (h *Host) checkData(e *host.Workload, b membership.Basis) error {
	dirs, err := h.dirs(e)
	if err != nil || h.SetAside {
		return err
	}
	const advice = "check what it is; add --set-aside to rename it"
	for _, dir := range dirs {
		used, err := inUse(dir)
		switch {
		case err != nil:
			return err
		case !used:
		case !isMember(e, b.Removed()):
			return fail.Refused(fmt.Errorf("the data directory %s is not empty", dir), advice)
		default:
			if err := h.checkRemovedData(e, b, "it may be alive: "+advice); err != nil {
				return err
			}
		}
	}
	return nil
}

// checkReadable wants the user that etcd runs as to be able to read its certificates and keys.
func (h *Host) checkReadable(e *host.Workload, uid, gid int) error {
	if e.Kind == host.StaticPod || e.User == "" {
		return nil
	}
	var closed []string
	for _, flag := range []string{
		"cert-file", "key-file", "trusted-ca-file", "peer-cert-file", "peer-key-file", "peer-trusted-ca-file",
	} {
		file, err := e.HostPath(e.Value(flag))
		if err != nil || e.Value(flag) == "" {
			continue // the checks of the certificates report it
		}
		closed = append(closed, control.Obstacles(h.Machine, uid, gid, file)...)
	}
	slices.Sort(closed)
	if closed = slices.Compact(closed); len(closed) > 0 {
		return fail.Refused(
			fmt.Errorf("etcd runs as %s here, which cannot read %s", e.User, strings.Join(closed, ", ")),
			hint.F("{chown %s %s}, and run the same command again", e.User, closed))
	}
	return nil
}

// checkPort wants the port of a URL free.
func checkPort(ctx context.Context, raw string) error {
	at, err := listenURL(raw)
	if err != nil {
		return err
	}
	u, err := url.Parse(at)
	if err != nil {
		return err
	}
	l, err := (&net.ListenConfig{}).Listen(ctx, "tcp", u.Host)
	if errors.Is(err, syscall.EADDRINUSE) {
		return fail.Refused(fmt.Errorf("port in use: another process listens at %s", u.Host),
			hint.F("find it ({ss -ltnp}); unless it is a member of the cluster, stop it and run the same command again"))
	} else if err != nil {
		return fmt.Errorf("listen at %s: %w", u.Host, err)
	}
	return l.Close()
}

// checkDisk wants enough space, and warns of a slow disk.
func (l *local) checkDisk(ctx context.Context, e *host.Workload) error {
	dirs, err := l.dirs(e)
	if err != nil {
		return err
	}
	have, err := disk.FreeSpace(dirs[0])
	if err != nil {
		return err
	}
	if want := uint64(max(l.basis.DBSize, 0)) * diskTimes; uint64(have) < want {
		return fail.Refused(fmt.Errorf("%s has %d MB free, and %d MB are needed, %d times the database",
			dirs[0], have>>20, want>>20+1, diskTimes),
			"free space, or move the data directory to a larger disk")
	}
	latency, err := disk.ProbeSync(ctx, dirs[len(dirs)-1], fsyncs, 3*time.Second)
	if err == nil && latency.P99 > fsyncSlow {
		term.Warn(l.Say, "slow disk: p99 fsync latency is %v (etcd recommends < %v)",
			latency.P99.Round(time.Millisecond), fsyncSlow)
	}
	return err
}

// checkPeers talks to every member's peer URL as this machine's etcd will. That checks the network, the
// certificates in both directions, the cluster and the clocks.
func (l *local) checkPeers(ctx context.Context, found *problems, e *host.Workload) {
	conf, err := host.PeerTLS(l.Machine, e, l.basis.Adds.PeerURL)
	certified := found.passes(err)
	c, err := l.survey(ctx)
	err = fail.Hint(err, readvertiseHint(l.basis))
	if !found.passes(err) || !certified {
		return
	}
	for _, m := range c.Members {
		// Every voter answered when the plan was made. If one does not answer here, this machine is cut off
		// from it.
		if m.ID == l.basis.Removes || m.Learner && m.Answer == nil {
			continue
		}
		for _, u := range m.PeerURLs {
			found.add(l.checkPeer(ctx, m.Spec, u, conf))
		}
	}
}

func (l *local) checkPeer(ctx context.Context, m membership.Spec, peerURL string, conf *tls.Config) error {
	cluster, skew, err := probe.Greet(ctx, peerURL, conf, callLimit)
	switch {
	case err != nil:
		return fail.Refused(fmt.Errorf("%s cannot be reached as a peer from here: %w", m, err), peerHint(err))
	case membership.ID(cluster) != l.basis.ClusterID:
		return fail.Refused(fmt.Errorf("%s leads to a member of cluster %s, and the plan is for %s",
			peerURL, membership.ID(cluster), l.basis.ClusterID),
			"check where that name leads on this machine")
	case skew.Abs() > skewMax:
		return fail.Refused(fmt.Errorf("the clock of %s differs by %v from this machine's", m, skew.Abs()),
			"synchronize the clocks (chronyd, systemd-timesyncd)")
	}
	return nil
}

// readvertiseHint returns the way out if a member's client URL leads each machine to itself.
func readvertiseHint(b membership.Basis) hint.Text {
	for _, m := range b.Members {
		urls := probe.Member{PeerURLs: m.PeerURLs, ClientURLs: m.ClientURLs}
		if m.ID != b.Removes && probe.Misled(urls, nil) {
			return hint.F("%s advertises a loopback URL to clients; roll this plan back, and on its machine: {steward member update %s %s --client-url %s}",
				m.Short(), m.ID.String(), strings.Join(m.PeerURLs, ","), urls.AtPeer()).Elsewhere()
		}
	}
	return hint.Text{}
}

func peerHint(err error) string {
	var remote *net.OpError
	switch {
	case errors.As(err, &remote) && remote.Op == "remote error":
		return "it refuses this machine's peer certificate: let the CA that the members trust for peers " +
			"(peer-trusted-ca-file) sign it"
	case strings.Contains(err.Error(), "x509"):
		return "this machine's peer CA (peer-trusted-ca-file) " +
			"must be the one that signed the members' certificates"
	}
	return "allow connections to the members' peer port (2380) on this machine, on theirs and between them"
}

// checkProgram wants an etcd that runs, in a version that can join the cluster.
func (l *local) checkProgram(ctx context.Context, w wanted) (err error) {
	e := l.etcd
	if e == nil {
		e = new(host.Workload)
		e.Path, e.Image, e.Container = w.place.Binary, w.place.Image, w.place.Image != ""
	}
	var have *semver.Version
	if e.Container || !slices.Contains(e.Files, e.Path) { // a script may ignore --version, and start etcd
		have, err = control.EtcdVersion(ctx, l.Machine, e)
	}
	switch {
	case err != nil:
	case have == nil:
		term.Warn(l.Say, "the version of this machine's etcd is unknown; the cluster runs %s", l.basis.Version)
	default:
		err = cmp.Or(checkVersion(*have, l.basis.Version), l.checkV2Keys(ctx, *have))
	}
	return fail.Refused(err, fmt.Sprintf("install etcd %s here, and run the same command again", l.basis.Version))
}

// checkVersion wants the minor version of the oldest member, or the next: etcd mixes no others.
func checkVersion(have semver.Version, oldest string) error {
	want, err := semver.NewVersion(oldest)
	if err == nil && (have.Major != want.Major || have.Minor < want.Minor || have.Minor > want.Minor+1) {
		return fmt.Errorf("this machine has etcd %s, which cannot join a cluster of etcd %s", have, want)
	}
	return nil
}

// checkV2Keys wants no key of the v2 API for an etcd that ends when the leader sends it one.
func (l *local) checkV2Keys(ctx context.Context, have semver.Version) error {
	if have.Minor < 6 || !strings.HasPrefix(l.basis.Version, "3.5") {
		return nil
	}
	c, err := l.lookFor(ctx, probe.Options{Metrics: true})
	hasKeys := func(m membership.Member) bool { return m.Answer != nil && m.Answer.V2Keys }
	if err == nil && slices.ContainsFunc(c.Members, hasKeys) { // checkPeers reports an error
		return fmt.Errorf("this machine has etcd %s, which does not start with the cluster's keys of the v2 API", have)
	}
	return nil
}

// checkKubelet wants the kubelet of a static pod to run.
func (l *local) checkKubelet(ctx context.Context, e *host.Workload) error {
	if e.Kind != host.StaticPod || kubeletStaysUp(ctx, l.Machine) {
		return nil
	}
	advice := hint.F("{systemctl enable --now kubelet}, and run the same command again")
	if l.etcd == nil {
		way := hint.F("{kubeadm join --control-plane}")
		if l.basis.Removes != 0 {
			way = hint.F("{steward member remove %s} on another master, and %s here", l.basis.Removes.String(), way)
		}
		advice = hint.F("start it; if it has no configuration yet, roll this plan back, and use %s", way.Elsewhere())
	}
	return fail.Refused(errors.New("the kubelet is not running, and etcd's static pod needs it"), advice)
}

// kubeletStaysUp looks several times: a kubelet without a configuration starts and exits again and again.
func kubeletStaysUp(ctx context.Context, m *host.Machine) bool {
	const every, times, limit = 250 * time.Millisecond, 4, 5 * time.Second
	seen := 0
	up, _ := wait.Until(ctx, every, limit, func() (bool, error) {
		if seen++; !m.KubeletRuns() {
			seen = 0
		}
		return seen == times, nil
	})
	return up
}

// problems are the failed checks of a machine.
type problems []error

func (p *problems) add(results ...error) {
	for _, err := range results {
		if err != nil {
			*p = append(*p, err)
		}
	}
}

// passes adds the result of a check on which others depend, and reports whether it is nil.
func (p *problems) passes(err error) bool {
	p.add(err)
	return err == nil
}

// err returns an only problem unchanged. Several are numbered, and so are their hints.
func (p *problems) err() error {
	if len(*p) < 2 {
		return cmp.Or(*p...)
	}
	var lines []error
	var hints []hint.Text
	for i, err := range *p {
		lines = append(lines, fmt.Errorf("(%d) %w", i+1, err))
		if advice := fail.AdviceOf(err); !advice.IsZero() {
			hints = append(hints, hint.F("(%d) %s", i+1, advice))
		}
	}
	return fail.Refused(fmt.Errorf("this machine has %d problems:\n%w", len(lines), errors.Join(lines...)),
		hint.Join("; ", hints...))
}
