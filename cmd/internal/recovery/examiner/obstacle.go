package examiner

import (
	"cmp"
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"etcd-steward/backup/repo/object"
	"etcd-steward/cmd/internal/health"
	"etcd-steward/cmd/internal/health/diagnosis"
	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/host/doctor"
	"etcd-steward/internal/probe"
	"etcd-steward/membership/pki/check"
	"etcd-steward/restore/install"
)

// A Member is a master's etcd, with what has been found out about it.
type Member struct {
	Machine *host.Machine
	// Etcd is nil if the machine has none.
	Etcd  *host.Workload
	Start diagnosis.Start
	// Ended is the result of [diagnosis.Start.Ended].
	Ended *host.Cause
	Roles []check.Result
	// Doubt is that about an etcd that runs.
	Doubt Doubt
	// Backup is nil if the store was not read.
	Backup *health.Backup
}

// addCures puts what steward can do about a lost or unusable file before a cause's own remedy. c can be nil.
func (m Member) addCures(c *host.Cause) {
	if c == nil || c.File == "" || (c.Kind != host.OfCertificates && disk.Exists(m.Machine.Path(c.File))) {
		return
	}
	var cures []hint.Text
	if id := m.kitWith(c.File); id != "" {
		dir := session.UnusedName("kit")
		cures = append(cures, hint.F("take it from a node kit: {steward restore kit --id %s --to %s}; then: {cp -p %s %s}",
			id, dir, filepath.Join(dir, c.File), c.File))
	}
	if c.Kind == host.OfCertificates {
		cures = append(cures, hint.F("for a new certificate and key, with the CA's key: {steward tls issue --trust-subject}"))
	}
	c.Remedy = append(cures, c.Remedy...)
}

// kitWith returns this host's last node kit from before a file was lost or changed; "" if there is none. Later
// kits have the same fault. The date of a removal is that of its directory.
func (m Member) kitWith(file string) (id object.SnapshotID) {
	dir, _ := disk.NearestDir(m.Machine.Path(file)) // without one, there is no date
	info, err := os.Stat(m.Machine.Path(file))
	if err != nil {
		info, err = os.Stat(dir)
	}
	if err != nil || m.Backup == nil {
		return ""
	}
	for _, k := range m.Backup.KitVersions {
		if k.Host == session.Hostname() && k.ID.Time().Before(info.ModTime()) {
			id = max(id, k.ID)
		}
	}
	return id
}

// lostUnit returns nil unless etcd runs as a unit whose file is gone, and so is not among a machine's.
func (m Member) lostUnit(ctx context.Context) *host.Cause {
	if len(m.Machine.Etcds)+len(m.Machine.Missed) > 0 || m.Machine.Owner != nil {
		return nil
	}
	unit := m.Machine.UnitOf("etcd")
	if !strings.Contains(unit, "etcd") { // a person may have started it, from sshd's unit
		return nil
	}
	st, err := control.New(m.Machine).Services.State(ctx, unit)
	if err != nil || (st.Load != "not-found" && !st.NeedsReload) {
		return nil
	}
	c := &host.Cause{
		Kind: host.OfSurroundings, ID: host.WouldNotStart, Holds: true, File: "/etc/systemd/system/" + unit,
		Text:   "etcd would not start again: the file of its unit is missing",
		Remedy: hint.List("once it is back: {systemctl daemon-reload}"),
	}
	m.addCures(c)
	return c
}

// FindObstacle adds to a master's facts what would keep its etcd from working, whatever its data. A disk
// that is not where the data is becomes one that was not checked.
func (m Member) FindObstacle(ctx context.Context, f *recovery.Master) {
	runs := f.Disk.State == recovery.InUse
	if !runs {
		m.findMisplaced(ctx, f)
	}
	if m.Etcd == nil || f.Blank {
		f.Obstacle = cmp.Or(m.lostUnit(ctx), f.Obstacle)
		return
	}
	f.Obstacle = cmp.Or(f.Obstacle, m.Start.Obstacle(ctx, control.New(m.Machine), m.Ended))
	certificates, isObstacle := diagnosis.Certificates(m.Roles, m.Etcd)
	f.Certificates = certificates
	if isObstacle {
		m.addCures(certificates)
		f.Obstacle = cmp.Or(f.Obstacle, certificates)
	}
	if f.Disk.State == recovery.Sound || f.Disk.State == recovery.InUse {
		voters := recovery.Voters([]recovery.Master{*f})
		f.Obstacle = cmp.Or(Unreachable(m.Etcd, f.Disk, voters), f.Obstacle)
	}
	if runs {
		m.addDoubt(ctx, f)
		if ownSide(*f) != nil { // one that has only just begun is yet to make its files
			f.Obstacle = cmp.Or(f.Obstacle, diagnosis.MissingFile(m.Machine, m.Etcd))
		}
		return
	}
	missing := diagnosis.MissingMount(m.Machine, m.Etcd)
	// An API server fills an empty etcd within seconds.
	if missing != nil && (hasNoKey(f.Disk) || IsNewborn(m.Machine, m.Etcd)) {
		misdirect(f, missing, missing.Text)
	}
}

// addDoubt also makes the doubt an obstacle if a mount or a setting brings the data back. New data would then
// go to the wrong place.
func (m Member) addDoubt(ctx context.Context, f *recovery.Master) {
	f.Doubt = m.Doubt.Cause
	isInUsualPlace := func(d EarlierData) bool { return slices.Contains(usualDirectories, d.Dir) }
	switch {
	case f.Doubt == nil:
	case f.Doubt.Kind == host.OfMount:
		f.Obstacle = f.Doubt
	case slices.ContainsFunc(m.Doubt.Earlier, isInUsualPlace):
		known := *f
		isBegunAnew := func(s recovery.Side) bool { return s.Has(f.Self) && s.Cluster == f.Disk.Cluster }
		known.Sides = slices.DeleteFunc(slices.Clone(f.Sides), isBegunAnew)
		setting := Misplaced(ctx, m.Machine, m.Etcd, known)
		f.Doubt, f.Obstacle = cmp.Or(setting, f.Doubt), cmp.Or(setting, f.Obstacle)
	}
}

// findMisplaced keeps a master from counting as one without data, if only etcd's settings are gone or wrong.
func (m Member) findMisplaced(ctx context.Context, f *recovery.Master) {
	isUnset := m.Etcd == nil || f.Packaged != nil
	hasNoLog := f.Disk.State == recovery.Damaged && f.Disk.Cluster == ""
	if (!hasNoLog && !hasNoKey(f.Disk)) || f.Disk.State == recovery.NotChecked || isUnset != f.Blank {
		return
	}
	cause := Misplaced(ctx, m.Machine, m.Etcd, *f)
	if cause != nil {
		misdirect(f, cause, "etcd's settings do not lead to it")
	}
}

// hasNoKey reports whether a stopped etcd's directory is known to have none.
func hasNoKey(d recovery.Disk) bool {
	return d.Revision <= 1 && (d.Revision != 0 || d.State != recovery.Damaged)
}

// misdirect records that the data is not in etcd's directory, which is then no evidence.
func misdirect(f *recovery.Master, cause *host.Cause, why string) {
	f.Obstacle = cause
	f.Disk = recovery.Disk{State: recovery.NotChecked, Dir: cmp.Or(f.Disk.Dir, "the data"), Unchecked: why}
}

// runtimes are the units of the container runtimes that kubelets use.
var runtimes = []string{"containerd.service", "crio.service", "cri-docker.service"}

// whyNotStarted returns the error of what should have started an etcd that is down; nil if there is none.
func whyNotStarted(ctx context.Context, m *host.Machine, e *host.Workload) *host.Cause {
	o := findObstacle(ctx, m, e)
	if o == nil || o.Output == "" {
		return nil
	}
	return o
}

// findOwnObstacle returns what keeps an etcd of this machine from starting, if no member answers. It also
// returns the latest start, if it has waited for that.
func findOwnObstacle(ctx context.Context, m *host.Machine, e *host.Workload, in health.Input,
) (*host.Cause, *diagnosis.Start) {
	if e == nil || len(in.View.Answering()) > 0 {
		return nil, nil
	}
	if moved := findMoved(ctx, m, e); moved != nil {
		return moved, nil
	}
	start := diagnosis.Settled(ctx, control.New(m), e)
	if !start.Down {
		return nil, &start
	}
	return findObstacle(ctx, m, e), &start
}

func isAnswering(e *host.Workload, v *probe.View) bool {
	isOwn := func(a *probe.Answer) bool { return e.Serves([]string{a.Endpoint}) }
	return slices.ContainsFunc(v.Answering(), isOwn)
}

// findObstacle returns what keeps an etcd that is down from starting; nil if nothing is known to.
func findObstacle(ctx context.Context, m *host.Machine, e *host.Workload) *host.Cause {
	if e.Held {
		return nil
	}
	gone := install.FindNewAddress(m, e)
	switch {
	case gone != nil:
		return &host.Cause{
			Kind: host.OfSettings, ID: host.AddressChanged, Holds: true,
			Text:   "etcd listens on " + gone.Old + ", which this machine no longer has",
			Remedy: []hint.Text{hint.F("if the change is permanent: {steward member update %s %s}", e.Member(), gone.PeerURL)},
		}
	case e.Kind != host.StaticPod:
		return nil
	}
	runtime := StoppedRuntime(ctx, m) // it comes first: without it, the kubelet exits too
	switch {
	case runtime != "":
		return stoppedService(ctx, m, host.RuntimeDown, "the container runtime", runtime)
	case m.KubeletRuns() && !hasExpired(ctx, m, isKubeletClient):
		return nil
	}
	o := stoppedService(ctx, m, host.KubeletDown, "the kubelet", diagnosis.KubeletUnit(m))
	if hasExpired(ctx, m, isKubeletClient) {
		o.Text = "the kubelet does not start with its expired certificate"
		o.ID, o.Remedy = host.KubeletExpired, hint.List("{steward tls recover --kubernetes}")
	}
	return o
}

func stoppedService(ctx context.Context, m *host.Machine, id, what, unit string) *host.Cause {
	o := &host.Cause{
		Kind: host.OfSurroundings, ID: id, Text: what + " is not running", Holds: true,
		Remedy: []hint.Text{hint.F("{systemctl enable --now %s}", unit)},
	}
	// A service that runs logs errors too. They are a cause only if it has failed.
	st, err := control.New(m).Services.State(ctx, unit)
	if err != nil || st.Active != "inactive" {
		o.Output = diagnosis.LastError(ctx, m, unit)
	}
	if o.Output != "" {
		o.Remedy[0] = hint.F("fix the cause of that error; %s", o.Remedy[0])
	}
	return o
}

func isKubeletClient(r check.Result) bool {
	return strings.HasPrefix(r.Chain[0].Subject.CommonName, "system:node:")
}

// hasExpired reports whether the files of this machine have an expired certificate in one of some roles.
func hasExpired(ctx context.Context, m *host.Machine, counts func(check.Result) bool) bool {
	now := time.Now()
	return slices.ContainsFunc(check.Judge(check.CollectMachine(ctx, m, check.CollectOptions{}), now),
		func(r check.Result) bool { return len(r.Chain) > 0 && now.After(r.Expires) && counts(r) })
}

// StoppedRuntime returns the unit of an installed runtime; "" if any of them runs.
func StoppedRuntime(ctx context.Context, m *host.Machine) (stopped string) {
	services := control.New(m).Services
	for _, unit := range runtimes {
		st, err := services.State(ctx, unit)
		switch {
		case err != nil, st.Active == "active":
			return ""
		case st.Load == "loaded":
			stopped = cmp.Or(stopped, unit)
		}
	}
	return stopped
}

// DiagnoseOwn reads the log of an etcd of this machine. A log cannot show that nothing starts etcd, so that
// is added. It then comes first, since the log is of an earlier run.
func DiagnoseOwn(ctx context.Context, m *host.Machine, name string, lines int) (doctor.Log, error) {
	log, err := doctor.ReadOwn(ctx, m, name, lines)
	e, _ := m.Named(name)
	if e == nil || ctx.Err() != nil {
		return log, err
	}
	own := Member{Machine: m, Etcd: e, Start: diagnosis.Latest(ctx, control.New(m), e)}
	if log.Report == nil && own.Start.Down {
		log = doctor.Log{Name: e.Label(), Report: &doctor.Report{}}
	}
	if log.Report != nil {
		if !own.Start.Down {
			log.Expire(time.Now().Add(-diagnosis.Present))
		}
		log.Found = leadWithCauses(ctx, own, log.Found)
	}
	if !own.Start.Down {
		return log, err
	}
	down := doctor.Found{ID: "not-running", Severity: doctor.Fatal, Means: e.Name + " is not running"}
	obstacle := findObstacle(ctx, m, e)
	if HasFindings(log) && !hasExpired(ctx, m, func(r check.Result) bool { return !r.Foreign }) {
		// The log is of an earlier run, and the files were renewed since.
		log.Found = slices.DeleteFunc(log.Found, func(f doctor.Found) bool { return f.ID == "certificate-expired" })
	}
	switch {
	case obstacle != nil:
		down.Cause, down.Example = obstacle.Text, obstacle.Output
		down.Next = obstacle.Remedy
	case HasFindings(log) && !log.Found[0].Over && log.Found[0].Severity == doctor.Fatal:
		return log, err
	case e.Held:
		down.Cause = "steward keeps it from starting"
		down.Next = []hint.Text{hint.F("finish or undo the plan that has stopped it: {steward plan list}")}
	case e.Kind == host.Unit:
		down.Cause = "its unit is stopped or keeps failing, and its log shows no known reason"
		down.Next = []hint.Text{hint.F("if it is still a member: {systemctl start %s}; {systemctl status %[1]s}", e.Unit)}
	default:
		down.Cause = "the kubelet has not started its pod, and its log shows no reason"
		down.Example = diagnosis.LastError(ctx, m, "kubelet.service")
		down.Next = []hint.Text{hint.F("{journalctl -u kubelet -n 50}")}
	}
	log.Found = append([]doctor.Found{down}, log.Found...)
	return log, err
}

// HasFindings reports whether a log was read, and shows any problem.
func HasFindings(log doctor.Log) bool { return log.Report != nil && len(log.Found) > 0 }
