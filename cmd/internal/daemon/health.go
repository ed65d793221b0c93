package daemon

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/cmd/internal/daemon/status"
	"etcd-steward/cmd/internal/health"
	"etcd-steward/cmd/internal/health/checkup"
	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/internal/address"
	"etcd-steward/internal/atomicfile"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/probe"
	"etcd-steward/membership"
	"etcd-steward/membership/pki/check"
)

// watch surveys the cluster's members and judges their state until loop ends. It changes nothing.
func (c *cluster) watch(loop context.Context) {
	const name = "health"
	defer c.pulse.forget(c.id(name))
	h := c.cfg.Health
	w := &watcher{
		jobs: c.failingJobs, state: c.health, interval: time.Duration(h.Interval),
		compare:       time.Duration(h.Compare),
		certificates:  c.ownCertificates,
		machine:       &host.Machine{Root: "/"}, // each survey examines it
		here:          address.IsHere,
		awaitsBackups: c.awaitsBackups,
		snapshots:     func() *probe.Comparison { return c.state.lastHeld().history.Comparison() },
		addPods: func(ctx context.Context, in *health.Input) {
			in.Place = checkup.PlaceOf(c.cfg)
			checkup.AddPods(ctx, in, c.members, c.state.lastHeld().history)
		},
		survey: func(ctx context.Context, o probe.Options) (*probe.View, error) {
			return probe.Look(ctx, c.members, o)
		},
	}
	for loop.Err() == nil {
		due := time.Now().Add(w.interval)
		bounded, cancel := context.WithTimeout(context.WithoutCancel(loop), 2*compareLimit)
		stop := c.pulse.beatDuring(bounded, c.id(name))
		w.surveyOnce(loop, c.log.With("job", name))
		err := c.memberMemory().remember(loop, c.health.clientURLs())
		if err != nil {
			c.log.Debug("members not remembered", "error", err)
		}
		stop()
		cancel()
		pause := time.Until(due)
		if c.health.lacksQuorum() { // somebody is repairing the cluster, and watches for the result
			pause = min(pause, outageInterval)
		}
		c.pulse.sleep(loop, c.id(name), max(pause, time.Second))
	}
}

// outageInterval is the longest pause between two surveys while the cluster has no quorum.
const outageInterval = 5 * time.Second

// ownCertificates returns those of the daemon's pages, and of its connections to etcd.
func (c *cluster) ownCertificates() []health.Certificate {
	pages := health.OfFiles(c.pagesCert)
	for i := range pages {
		pages[i].Foreign = true
	}
	return append(health.OfFiles(c.cfg.TLS.CA, c.cfg.TLS.Cert), pages...)
}

// failingJobs returns the failing jobs of the daemons on all masters.
func (c *cluster) failingJobs(now time.Time) []health.FailingJob {
	own := coord.Daemon{Host: c.host, Failing: status.FailingJobs(c.state.outcomes())}
	return status.Failing(c.state.otherDaemons(), own, now)
}

// Bounds of one survey. Comparing large databases takes longer.
const (
	watchLimit   = 10 * time.Second
	compareLimit = 2 * time.Minute
	// compareRarely is the factor between comparisons if the leader is on another host, whose daemon
	// compares.
	compareRarely = 6
)

// watcher surveys the members of a cluster regularly.
type watcher struct {
	state             *healthState
	interval, compare time.Duration
	certificates      func() []health.Certificate
	survey            func(context.Context, probe.Options) (*probe.View, error)
	here              func(url string) bool // reports whether it leads to this host
	machine           *host.Machine
	jobs              func(now time.Time) []health.FailingJob // nil if unknown
	awaitsBackups     func(*probe.View) bool                  // see health.Input; nil means never
	addPods           func(context.Context, *health.Input)    // nil means that the members run on masters
	snapshots         func() *probe.Comparison                // what backups have found; may be nil

	hashed   *probe.View // the last survey in which members were compared
	compared time.Time   // last comparison by this daemon
	hashes   probe.HashSchedule
}

// surveyOnce surveys the members, and logs new and resolved findings.
func (w *watcher) surveyOnce(loop context.Context, log *slog.Logger) {
	o := w.comparison(time.Now())
	o.Metrics, o.Listen, o.HashTimeout = true, true, compareLimit
	limit := watchLimit
	if o.Hash || o.Compaction > 0 {
		limit += compareLimit
	}
	ctx, cancel := context.WithTimeout(loop, limit)
	defer cancel()
	v, err := w.survey(ctx, o)
	if err != nil {
		if loop.Err() == nil {
			log.Error("members not reachable", "error", err, "hint", hintOf(err))
		}
		return
	}
	if loop.Err() != nil {
		return // an interrupted survey shows nothing
	}
	if w.hashes.Observe(v); v.Hashed && !awaitsCompaction(v) {
		w.compared = time.Now()
	}
	if some, _ := compared(v); some {
		w.hashed = v
	}
	if w.snapshots != nil {
		v.SetSnapshots(w.snapshots().In(v, w.hashed))
	}
	in := health.Input{Now: time.Now(), View: v, History: w.state.history, Certificates: w.certificates()}
	if w.machine != nil {
		w.machine = host.Detect(w.machine.Root) // its settings may have changed since the last survey
		in.Roles, in.Forced = check.ForHealth(ctx, w.machine, v, in.Now), w.machine.Forced()
		in.Owner = w.machine.Owner
		in.Certificates = append(in.Certificates, health.OfRoles(in.Roles)...)
	}
	in.LedSince = w.state.ledSince(in.Now)
	if w.jobs != nil {
		in.Jobs = w.jobs(in.Now)
	}
	in.AwaitsBackups = w.awaitsBackups != nil && w.awaitsBackups(v)
	if w.addPods != nil {
		w.addPods(loop, &in)
	}
	report := health.Examine(in)
	if in.Recover = w.noteSurroundings(in, report.Findings); !in.Recover.IsZero() {
		report = health.Examine(in)
	}
	found := slices.Concat(report.Findings, report.Unrefuted(w.state.findings()))
	slices.SortStableFunc(found, func(a, b health.Finding) int { return cmp.Compare(b.Severity, a.Severity) })
	w.state.history.Add(v)
	w.state.recordSurvey(v, found, in.Certificates)
	for _, n := range w.state.takeNews() {
		n.logTo(log)
	}
}

// awaitsCompaction reports whether the next survey should compare again. Compactions and comparisons can have
// the same interval.
func awaitsCompaction(v *probe.View) bool {
	return slices.ContainsFunc(v.Answers,
		func(a probe.Answer) bool { return errors.Is(a.HashErr, probe.ErrCompacting) })
}

// comparison returns how this daemon compares the members' data now, if at all. It does so at every interval
// if the leader is on this host or unknown, else rarely.
func (w *watcher) comparison(now time.Time) probe.Options {
	last := w.state.lastView()
	if last == nil {
		return probe.Options{} // the first survey finds the leader
	}
	factor := compareRarely
	if w.leadsHere(last) {
		factor = 1
	}
	if since := now.Sub(w.compared); since >= 0 && since < time.Duration(factor)*w.compare {
		return probe.Options{}
	}
	return w.hashes.Next()
}

// leadsHere reports whether the leader is or may be on this host: also if it is unknown, or if no member is
// known to be here.
func (w *watcher) leadsHere(v *probe.View) bool {
	leader, any := v.Agreed().Leader, false
	for _, a := range v.Answers {
		if a.Err != nil || !w.here(a.Endpoint) {
			continue
		}
		if any = true; a.MemberID == leader {
			return true
		}
	}
	return !any || leader == 0
}

// surroundings are what the last survey has shown about the place of the daemon.
type surroundings struct {
	// recover names `steward recover` if that may change the cluster, and recoverHelps only if the survey has
	// found something for it to do. The findings about backups come later, and are always such a thing.
	recover, recoverHelps hint.Text
	inPods                bool // the members run in other pods
	// hadEtcd reports that any survey found a unit or a manifest of etcd here, and hasEtcd that the last did.
	hadEtcd, hasEtcd bool
}

// keepPlace notes where the members run.
func (c *clusterState) keepPlace(p membership.Place) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.place = p
}

// lastSurroundings returns the zero value if h is nil.
func (h *healthState) lastSurroundings() surroundings {
	if h == nil || h.around.Load() == nil {
		return surroundings{}
	}
	return *h.around.Load()
}

// lostEtcd reports whether this machine's etcd was taken away, as `kubeadm reset` does.
func (h *healthState) lostEtcd() bool {
	s := h.lastSurroundings()
	return s.hadEtcd && !s.hasEtcd
}

// noteSurroundings follows a survey. It returns the [health.Input.Recover] for its findings.
func (w *watcher) noteSurroundings(in health.Input, found []health.Finding) hint.Text {
	s := surroundings{hasEtcd: w.machine != nil && len(w.machine.Etcds) > 0}
	s.inPods = in.Place.Pods != nil
	s.hadEtcd = s.hasEtcd || w.state.lastSurroundings().hadEtcd
	if w.machine != nil && recovery.Applies(in) {
		s.recover = hint.F("as root on a master: {steward recover}")
	}
	// A survey reads no disk, so it cannot rule out that `steward recover` helps with a critical finding.
	mayHelp := func(f health.Finding) bool {
		return f.Severity == health.Critical && health.HasTrait(f.Kind, health.TraitRecoverable)
	}
	if slices.ContainsFunc(found, mayHelp) || recovery.Helps(in, found) {
		s.recoverHelps = s.recover
	}
	w.state.around.Store(&s)
	return s.recoverHelps
}

// oneCommand returns the advice of a finding for a message, which leaves any choice between commands to
// `steward health`. h can be nil.
func (h *healthState) oneCommand(f health.Finding) string {
	n := len(f.Next.Lines())
	if n == 1 || n == 0 && h.lastSurroundings().inPods && !f.Next.IsZero() {
		return f.Next.String()
	}
	return hint.F("{steward health}").String()
}

// knownMembersMax bounds the file of a memberMemory.
const knownMembersMax = 1 << 20

// A memberMemory has the members' client URLs across restarts. A daemon often starts while its own etcd is
// down, and would otherwise take the whole cluster for dead.
type memberMemory struct {
	path      string // "" if the cluster keeps nothing on disk
	endpoints []string
}

type knownMembers struct {
	// Endpoints have led to the members. Other endpoints may be those of another cluster.
	Endpoints  []string `json:"endpoints"`
	ClientURLs []string `json:"client_urls"`
}

func (c *cluster) memberMemory() memberMemory {
	if c.memoryFile == "" {
		return memberMemory{}
	}
	return memberMemory{strings.TrimSuffix(c.memoryFile, ".json") + ".members", c.members.Endpoints}
}

// recall returns nothing if the file is missing, damaged or about other endpoints.
func (m memberMemory) recall(context.Context) []string {
	f, err := os.Open(m.path)
	if err != nil {
		return nil
	}
	defer func() { _ = f.Close() }() // it was only read
	var known knownMembers
	err = json.NewDecoder(io.LimitReader(f, knownMembersMax)).Decode(&known)
	if err != nil || !slices.Equal(known.Endpoints, m.endpoints) {
		return nil
	}
	return known.ClientURLs
}

func (m memberMemory) remember(ctx context.Context, urls []string) error {
	if m.path == "" || len(urls) == 0 || slices.Equal(urls, m.recall(ctx)) {
		return nil
	}
	text, err := json.Marshal(knownMembers{m.endpoints, urls})
	if err != nil {
		return err
	}
	err = os.MkdirAll(filepath.Dir(m.path), 0o700)
	if err != nil {
		return err
	}
	return atomicfile.Write(m.path, text, 0o600)
}
