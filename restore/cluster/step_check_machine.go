package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/coreos/go-semver/semver"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
	"etcd-steward/internal/address"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/conf"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/term"
	"etcd-steward/restore"
	"etcd-steward/restore/datadir"
)

// found is what runs on a machine before anything is changed there.
type found struct {
	// Disabled reports that etcd's unit does not start with the machine.
	Disabled bool `json:"disabled,omitempty"`
	// Running has the workloads that have a process, Held those that cannot start; see keyOf.
	Running []string `json:"running,omitempty"`
	Held    []string `json:"held,omitempty"`
	// Recipient is the machine's one-time age recipient.
	Recipient string `json:"recipient,omitempty"`
	// Version is that of its etcd, if known.
	Version string `json:"version,omitempty"`
}

// keyOf identifies a workload, also while its manifest is elsewhere.
func keyOf(w *host.Workload) string { return string(w.Kind) + " " + w.Name }

// checkMachine checks all that can be checked before anything is changed.
func (j *job) checkMachine(ctx context.Context) error {
	for _, u := range j.member.PeerURLs {
		if err := address.CheckHere(u); err != nil { // it may be translated on the way here
			term.Warn(j.Say, "%v", err)
		}
	}
	if err := reportFence(j); err != nil {
		return err
	}
	if err := checkDirs(j); err != nil {
		return err
	}
	reportOtherCluster(j)
	version, err := checkProgram(ctx, j)
	if err != nil {
		return err
	}
	// The clock is first: a wrong one makes certificates look expired.
	if err := cmp.Or(checkClock(ctx, j), checkCertificates(j), checkCapacity(j)); err != nil {
		return err
	}
	if err := checkClientURLs(j); err != nil {
		return err
	}
	pod := func(w *host.Workload) bool { return w.Kind == host.StaticPod }
	if slices.ContainsFunc(append(j.controlPlane(), j.etcd), pod) && !j.machine.KubeletRuns() {
		return fail.Refused(errors.New("the kubelet is not running, and etcd or the control plane needs it"),
			hint.F("{systemctl enable --now kubelet}, and run the same command again; if it exits, {steward doctor} says why"))
	}
	f := found{Disabled: isDisabled(ctx, j), Version: version}
	for _, w := range append(j.controlPlane(), j.etcd) {
		if err := w.CheckWritable(); err != nil {
			return err
		}
		pid, err := j.control.Running(ctx, w)
		if err != nil {
			return err
		}
		if pid != 0 {
			f.Running = append(f.Running, keyOf(w))
		}
		if w.Held {
			f.Held = append(f.Held, keyOf(w))
		}
	}
	if j.site.Keys != nil && j.index == 0 {
		f.Recipient, err = j.site.Keys.Recipient()
	}
	j.Output = f
	return err
}

// reportOtherCluster warns if the present data are not those of the backed-up cluster. That is no reason to
// refuse: an earlier restore has another ID, and so has an etcd that started after it had lost its data.
func reportOtherCluster(j *job) {
	id, err := j.machine.Whose(j.etcd)
	switch {
	case err != nil, j.basis.Empty():
	case object.IsArchiveCluster(j.basis.OldClusterID):
		j.Say("the backup is an imported file, which does not say which cluster it is of")
	case id.Cluster != uint64(j.basis.OldClusterID):
		term.Warn(j.Say, "%s has the data of cluster %016x, and the backup is of another cluster (%s)",
			j.etcd.Name, id.Cluster, j.basis.OldClusterID)
	}
}

// renewWithin is how long before its end a certificate is reported.
const renewWithin = 30 * 24 * time.Hour

// checkCertificates checks the dates of etcd's certificates, and their names and chains against its peer
// URLs.
func checkCertificates(j *job) error {
	var next host.Certificate // to expire
	for _, c := range j.machine.Certificates(j.etcd) {
		if err := checkCertificate(c, time.Now()); err != nil {
			return err
		}
		if time.Until(c.NotAfter) > 0 && (next.Path == "" || c.NotAfter.Before(next.NotAfter)) {
			next = c
		}
	}
	if next.Path != "" && time.Until(next.NotAfter) < renewWithin {
		term.Warn(j.Say, "certificate %s expires on %s", next.Path, next.NotAfter.Format(time.DateOnly))
	}
	for _, u := range j.etcd.URLs("advertise-client-urls") { // clients may use other names
		if err := host.CheckServerTLS(j.machine, j.etcd, u, j.site.Access.TLS); err != nil {
			term.Warn(j.Say, "%v", err)
		}
	}
	for _, u := range j.member.PeerURLs {
		if len(j.basis.Members) == 1 {
			break // nobody connects to it
		}
		if _, err := host.PeerTLS(j.machine, j.etcd, u); err != nil {
			return err
		}
	}
	return nil
}

// checkDirs refuses directories that renames cannot replace.
func checkDirs(j *job) error {
	dirs, err := j.dirs()
	if err != nil {
		return err
	}
	for _, wal := range dirs[1:] { // etcd cannot create a log there either: it renames the directory
		if d, err := disk.Inspect(wal); err == nil && d.Mount {
			return fail.Refused(fmt.Errorf("the WAL directory %s is a mount point", wal),
				"stop etcd, move the log into a subdirectory, and set wal-dir to that")
		}
	}
	return disk.CheckReplaceable(dirs[0], j.nestedWAL())
}

// isDisabled reports whether etcd is known to be a disabled unit.
func isDisabled(ctx context.Context, j *job) bool {
	if j.etcd.Kind != host.Unit {
		return false
	}
	st, err := j.control.Services.State(ctx, j.etcd.Unit)
	return err == nil && st.File == "disabled"
}

// checkProgram checks the version of this machine's etcd, and returns it; "" if it is unknown.
func checkProgram(ctx context.Context, j *job) (string, error) {
	have, err := control.EtcdVersion(ctx, j.machine, j.etcd)
	if err != nil || have == nil {
		return "", err
	}
	if was, err := semver.NewVersion(j.basis.EtcdVersion); err == nil && have.Minor > was.Minor+1 {
		term.Warn(j.Say, "the backup is of etcd %s, and this machine has %s: etcd supports upgrades by one "+
			"minor version only", was, have)
	}
	return have.String(), checkVersion(j.etcd, have, cmp.Or(j.basis.ServerVersion, j.basis.EtcdVersion))
}

// checkVersion refuses an etcd that is older than the one for which the data are made: it would not start.
func checkVersion(e *host.Workload, have *semver.Version, madeFor string) error {
	if strings.Count(madeFor, ".") == 1 {
		madeFor += ".0"
	}
	want, err := semver.NewVersion(madeFor)
	if err != nil || have.Major == want.Major && have.Minor >= want.Minor {
		return nil //nolint:nilerr // the backup does not tell
	}
	remedy := hint.F("install etcd %d.%d here", want.Major, want.Minor)
	if e.Kind == host.StaticPod {
		remedy = hint.F("in %s, replace the image %s with one of etcd %d.%d", e.Manifest, e.Image,
			want.Major, want.Minor)
	}
	return fail.Refused(fmt.Errorf("this machine has etcd %s, and the data are made for etcd %d.%d",
		have, want.Major, want.Minor),
		hint.F("%s; or {steward restore rollback}, and then {steward restore plan --server-version %d.%d}",
			remedy, have.Major, have.Minor))
}

// checkCertificate returns an error if etcd could not use a certificate now.
func checkCertificate(c host.Certificate, now time.Time) error {
	authority := strings.HasSuffix(c.Use, " CA") // an expired one beside its successor does no harm
	switch {
	case c.Err != "":
		return fail.Refused(fmt.Errorf("etcd's %s certificate %s: %s", c.Use, c.Path, c.Err),
			"put a readable certificate there, and run the same command again")
	case !authority && now.After(c.NotAfter):
		return fail.Refused(fmt.Errorf("etcd's %s certificate %s expired on %s", c.Use, c.Path,
			c.NotAfter.Format(time.DateOnly)),
			hint.F("renew it with `{steward tls issue}`, and run the same command again"))
	}
	return nil
}

const (
	// skewWarned is where etcd begins to complain of its peers' clocks.
	skewWarned = time.Second
	// skewRefused is how far Kubernetes backdates certificates. Beyond that, masters refuse each other's.
	skewRefused = 5 * time.Minute
)

// checkClock compares this machine's clock with the store's, which all machines have in common.
func checkClock(ctx context.Context, j *job) error {
	if j.whole.IgnoreClocks || j.index > 0 {
		return nil
	}
	skew, err := coord.ClockSkew(ctx, j.site.Repo.Store())
	if err != nil {
		term.Warn(j.Say, "cannot read the store's clock: %v", err)
		return context.Cause(ctx)
	}
	side := "ahead of"
	if skew < 0 {
		side = "behind"
	}
	err = fmt.Errorf("this machine's clock is %v %s the store's", skew.Abs().Round(time.Second), side)
	if skew.Abs() > skewRefused {
		return fail.Refused(err, hint.F("set the clock ({timedatectl set-ntp true}), and run the same command again; if the store's clock is wrong, make the plan with --skip-check clock"))
	}
	if skew.Abs() > skewWarned {
		term.Warn(j.Say, "%v", err)
	}
	return nil
}

// checkQuota refuses a database that does not fit into etcd's quota: the first write would raise a NOSPACE
// alarm. retry is how to continue with a larger quota.
func checkQuota(j *job, size int64, retry string) error {
	quota := j.etcd.Settings.Quota()
	if quota == conf.UnknownQuota || size < quota.Bytes() {
		return nil
	}
	return fail.Refused(fmt.Errorf("the database (%s) does not fit the quota of %s (%s)",
		term.Bytes(size), j.etcd.Label(), term.Bytes(quota.Bytes())),
		fmt.Sprintf("set %s to %d in etcd's configuration, and %s", conf.QuotaFlag, (size>>30+2)<<30, retry))
}

// checkBuiltQuota is checkQuota for a rebuilt directory. That has its history if the disk had no room for a
// copy.
func checkBuiltQuota(j *job, dataDir string) error {
	var info dbfile.Info
	var finished revision.Revision
	err := dbfile.Read(datadir.DBPath(dataDir), func(f *dbfile.File) (err error) {
		if info, err = f.Summary(); err == nil {
			finished, err = f.FinishedCompaction()
		}
		return err
	})
	if err != nil {
		return err
	}
	retry := runAgain
	if bump := revision.Revision(j.basis.Bump); bump > 0 && finished < j.basis.NewRevision-bump {
		retry += "; or free some disk space, so that a new plan can leave the history out"
	}
	return checkQuota(j, info.Size, retry)
}

const runAgain = "run the same command again"

// checkCapacity refuses a database that does not fit on the disk, or into etcd's quota.
func checkCapacity(j *job) error {
	size := j.basis.Size
	if j.basis.Trial != nil {
		size = j.basis.Trial.Size
	}
	if err := checkQuota(j, size, runAgain); err != nil {
		return err
	}
	dirs, err := j.dirs()
	if err != nil {
		return err
	}
	free, err := disk.FreeSpace(dirs[0])
	if err != nil {
		return err
	}
	return restore.CheckSpace(dirs[0], j.basis.DiskNeed, free)
}

// CheckLayout returns the error with which a restore would refuse this machine's files and directories. It
// returns nil where that cannot be told, or where steward never restores in place: without root or an etcd,
// for a container, and under a distribution that has a restore of its own.
func CheckLayout(m *host.Machine, etcd *host.Workload) error {
	if etcd == nil || etcd.Kind == host.Container || etcd.Held || m.Owner != nil || os.Geteuid() != 0 {
		return nil
	}
	_, err := CheckCanFence(m, etcd)
	if err != nil {
		return err
	}
	return checkDirs(&job{machine: m, etcd: etcd})
}

// CheckMoved refuses to plan a restore onto other addresses if this machine could take the old cluster for
// the new one, or if it would replace a cluster that still runs.
func (s *Site) CheckMoved(ctx context.Context, b Basis) error {
	if others := slices.DeleteFunc(b.Elsewhere(s.Access.Endpoints), address.IsHere); len(others) > 0 {
		return fail.Refused(fmt.Errorf("endpoint %s is not an address of the new cluster", others[0]),
			hint.F("remove it from steward.yaml, ETCDCTL_ENDPOINTS or --endpoints: {steward config show}"))
	}
	at, err := firstAnswering(ctx, b.Elsewhere(b.OldURLs()))
	if err != nil || at == "" {
		return err
	}
	return fail.Refused(fmt.Errorf("the old cluster still answers at %s", at),
		"for a copy that runs beside it, add --clone; to replace it, first stop and disable its etcd")
}

// checkClientURLs checks that etcd's certificate is valid for the member's new address, and that the API
// servers of a clone cannot reach the original's etcd.
func checkClientURLs(j *job) error {
	if !j.basis.Moved {
		return nil
	}
	for _, p := range j.machine.Part("kube-apiserver") {
		others := slices.DeleteFunc(j.basis.Elsewhere(p.EtcdServers()), address.IsHere)
		if j.basis.Clone && len(others) > 0 {
			return fail.Refused(fmt.Errorf("%s uses %s, which is not an address of the clone", p.Label(),
				others[0]), "correct its --etcd-servers and overrides, and run the same command again")
		}
	}
	for _, u := range j.member.ClientURLs {
		if err := host.CheckServerTLS(j.machine, j.etcd, u, j.site.Access.TLS); err != nil {
			return err
		}
	}
	return nil
}
