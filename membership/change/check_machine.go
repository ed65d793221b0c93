package change

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"
	"syscall"
	"time"

	"etcd-steward/internal/address"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/term"
	"etcd-steward/membership"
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
	complete := found.passes(err)
	e, clientURL := w.etcd, w.settings["advertise-client-urls"] // as it will be
	l.checkVacant(ctx, &found, e, peerURL, clientURL)
	if e == nil {
		return found.err()
	}
	found.add(l.checkProgram(ctx, w), l.checkKubelet(ctx, e), l.checkDisk(ctx, e))
	if uid, gid, err := control.RunsAs(l.Machine, e); found.passes(err) {
		found.add(control.CheckWAL(l.Machine, e, uid, gid), l.checkReadable(e, uid, gid))
	}
	if complete {
		found.add(host.CheckServerTLS(l.Machine, e, clientURL, l.access.TLS))
		l.checkPeers(ctx, &found, e)
	}
	return found.err()
}

// checkVacant wants no process and no data in the way of an etcd, which is nil if it cannot be set up.
func (l *local) checkVacant(ctx context.Context, found *problems, e *host.Workload, urls ...string) {
	stray := l.isStray(l.etcd, l.basis)
	runs := l.checkIdle(ctx, l.etcd)
	if stray {
		found.add(l.mayStopStray(ctx))
	} else {
		found.add(runs)
	}
	if e != nil && (!stray || e.Value("data-dir") != l.etcd.Value("data-dir")) {
		found.add(l.checkData(e, l.basis))
	}
	if l.site.CheckData != nil {
		found.add(l.site.CheckData(ctx))
	}
	for _, u := range urls {
		if u != "" && (runs == nil || !hasPortOf(l.etcd, u)) {
			found.add(checkPort(ctx, u))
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
			hint.F("find it ({ss -ltnp}), stop it, and run the same command again"))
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
