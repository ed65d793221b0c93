package daemon

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"filippo.io/age"

	"etcd-steward/backup/envelope"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/snapshot"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
	"etcd-steward/backup/verify"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/health/checkup"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/wait"
)

// cluster runs the jobs of one cluster with one config.
type cluster struct {
	name           string
	cfg            *config.Cluster
	storeCfg       store.Config
	limits         config.Limits
	disk           *disk.WriteLimit // shared by the jobs and the standby
	etcd           snapshot.Cluster
	recipients     []age.Recipient
	identities     []age.Identity
	trust          *trust.Policy
	newKeyFile     string // of a signing key for backups that did not exist at the start
	signersWarning string // the last one logged
	ignored        int    // number of ignored objects already logged
	unencrypted    bool   // as the config demands
	boot           verify.Boot
	drillEtcd      []string
	spool          string // the cluster's own directory
	changesDir     string // likewise, for the change log
	memoryFile     string
	unsaved        bool   // the last write of memoryFile failed
	pagesCert      string // listen_tls.cert
	host           string
	generation     int
	maxAge         time.Duration
	verifiedMaxAge time.Duration // 0 if this daemon does not verify

	log   *slog.Logger
	state *clusterState
	pulse *pulse

	repo     repository // set by connect
	observer repo.Observer
	wake     chan struct{} // makes observe read the repository now

	repositoryURL atomic.Pointer[string] // of repo, which other loops can use once this is set

	changes *changesState // nil if this daemon records no changes
	begun   chan struct{} // closed when the recorder knows whether it needs a snapshot
	health  *healthState  // nil if this daemon does not survey the members
	members probe.Access

	progress atomic.Uint64 // counts the reports of snapshots
	stray    atomic.Bool   // the recorder must check whether its cluster is still the one that is backed up

	channels *channels
	shown    *pageReader
	copies   []*copying
}

// prepare reads every file that the config names, so that errors are found before the config is used.
func prepare(cfg *config.Config, cl *config.Cluster) (*cluster, error) {
	c := &cluster{
		name: cl.Name, cfg: cl, spool: filepath.Join(cl.Snapshot.Spool, cl.Name),
		wake: make(chan struct{}, 1), begun: make(chan struct{}), limits: cfg.Limits,
	}
	c.shown = newPageReader(c, cfg)
	c.unencrypted, c.pagesCert = cfg.Encryption.None, cfg.ListenTLS.Cert
	c.channels, c.memoryFile = readChannels(cfg, cl), cl.MemoryFile()
	var err error
	if c.storeCfg, err = cfg.StoreConfig(); err != nil {
		return nil, err
	}
	if err := cmp.Or(checkStore(c.storeCfg), checkOwnDirectories(cfg, c)); err != nil {
		return nil, err
	}
	if c.trust, err = trustPolicy(cfg); err != nil {
		return nil, err
	}
	due := cl.Schedules()
	if !due.Snapshot.IsNever() || !due.Compact.IsNever() {
		if c.recipients, err = cfg.Recipients(); err != nil {
			return nil, err
		}
	}
	if !due.Snapshot.IsNever() {
		if c.etcd, err = cl.Etcd(); err != nil {
			return nil, err
		}
		c.maxAge = 2 * due.Snapshot.MaxInterval(time.Now())
		c.changesDir, c.newKeyFile = cl.ChangesDir(), missingKeyFile(cfg)
	}
	if !due.Verify.IsNever() {
		c.verifiedMaxAge = 2 * due.Verify.MaxInterval(time.Now())
	}
	if cl.Watched() {
		etcd, err := cl.Etcd()
		if err != nil {
			return nil, err
		}
		c.members = etcd.Access
		c.members.Timeout = 0 // the short default of surveys
	}
	if err := cmp.Or(refuseDrills(cl), refuseStandby(cl)); err != nil {
		return nil, err
	}
	if path := cfg.Encryption.IdentityFile; path != "" {
		if c.identities, err = envelope.LoadIdentities(path); fail.ExitCode(err) == fail.Failed {
			return nil, fail.New(fail.Usage, err, fail.AdviceOf(err))
		} else if err != nil {
			return nil, err
		}
	}
	c.copies = prepareCopies(c, cfg)
	if c.host, err = os.Hostname(); err != nil {
		return nil, fmt.Errorf("get the host name: %w", err)
	}
	return c, nil
}

// trustPolicy returns the configured policy. Without pinned keys, masters verify and prune each other's
// backups; the operator who restores one still has to confirm its signer.
func trustPolicy(cfg *config.Config) (*trust.Policy, error) {
	p, err := cfg.TrustPolicy()
	if err == nil {
		p.Caretaker = true
	}
	return p, err
}

// run runs all loops of the cluster until loop ends. work is the context of attempts.
func (c *cluster) run(loop, work context.Context) {
	defer c.pulse.forget(c.id("store"))
	if err := snapshot.CleanSpool(c.spool); err != nil && !errors.Is(err, os.ErrNotExist) {
		c.log.Warn("spool of an earlier run not cleaned", "directory", c.spool, "error", err)
	}
	if c.changes = c.state.keepChanges(c.cfg.Records()); c.changes != nil {
		c.changes.configure(paceOf(c.cfg.Changes).limit, int64(c.cfg.Changes.Spool))
	}
	c.followTLSFiles()
	config.WarnOfLogin(c.cfg, func(warning string) { c.log.Warn(warning) })
	c.state.keepRenewal(c.name, c.cfg.Renew.Enabled)
	c.state.keepHealing(c.name, c.cfg.Heal.Enabled, c.channels.after)
	c.state.keepCopies(c.copies)
	c.state.keepStore(c.shown.config.Store)
	c.state.keepPlace(checkup.PlaceOf(c.cfg))
	c.state.standby.configure(c.cfg.StandbyDir())
	c.disk = disk.NewWriteLimit(int64(c.limits.Disk))
	jobs := c.jobs()
	c.state.keepJobs(jobs, c.maxAge)
	if c.health = c.state.keepHealth(c.cfg.Watched()); c.health != nil {
		others := []func(context.Context) []string{
			func(context.Context) []string { return c.health.clientURLs() }, c.memberMemory().recall,
		}
		c.members.Others, c.etcd.Others = others, others
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	c.startChannels(loop, work, &wg)
	if c.health != nil {
		wg.Go(func() { c.watch(loop) })
	}
	if c.changes != nil {
		wg.Go(func() { recording{c, c.log.With("job", "changes")}.run(loop) })
	}
	if !c.connect(loop) {
		return
	}
	c.pulse.beat(c.id("store"))
	c.readPause(loop, firstPauseLimit)
	wg.Go(func() {
		if c.awaitOwnEtcd(loop) {
			c.startWriters(loop, work, jobs, &wg)
		}
	})
	wg.Go(func() { c.shown.run(loop) })
	wg.Go(func() { keepStandby(loop, c) })
	for _, cp := range c.copies {
		wg.Go(func() { cp.observe(loop) })
	}
	c.observe(loop)
}

// startWriters starts the jobs, and lets notifications use their ledger in the store.
func (c *cluster) startWriters(loop, work context.Context, jobs []job, wg *sync.WaitGroup) {
	c.channels.documents.Store(c.repo.Documents())
	for _, j := range jobs {
		r := &runner{
			job: j, store: c.repo.Store(), holder: fmt.Sprintf("%s pid %d", c.host, os.Getpid()),
			log: c.log.With("job", j.name), state: c.state.job(j.name), pulse: c.pulse, id: c.id(j.name),
			work: work, after: c.requestObserve, now: wallNow, paused: c.readPause,
		}
		wg.Go(func() { r.loop(loop) })
	}
	if c.cfg.Heal.Promote {
		wg.Go(func() { c.promoteLearners(loop) })
	}
}

// followTLSFiles makes every new connection to etcd use the current bundle of CAs.
func (c *cluster) followTLSFiles() {
	files := &lastGood[*tls.Config]{log: c.log, value: cmp.Or(c.etcd.TLS, c.members.TLS)}
	files.read = func() (*tls.Config, error) {
		etcd, err := c.cfg.Etcd()
		return etcd.TLS, err
	}
	if files.value != nil {
		c.etcd.CurrentTLS, c.members.CurrentTLS = files.current, files.current
	}
}

// id returns the name of a loop for the pulse. Loops of a draining generation have names of their own.
func (c *cluster) id(loop string) string { return fmt.Sprintf("%s/%s#%d", c.name, loop, c.generation) }

// connectMax bounds the pause between two attempts to open the store.
const connectMax = time.Minute

// connect opens the repository, and retries until loop ends: a daemon starts even if its store is
// unreachable.
func (c *cluster) connect(loop context.Context) bool {
	for wait := time.Second; loop.Err() == nil; wait = min(2*wait, connectMax) {
		c.pulse.beat(c.id("store"))
		err := c.open(loop)
		if err == nil {
			return true
		}
		if loop.Err() != nil {
			return false
		}
		c.storeFailed(err)
		c.pulse.sleep(loop, c.id("store"), wait)
	}
	return false
}

// openLimit bounds one attempt, in which the store retries by itself. It is shorter than staleAfter.
const openLimit = 30 * time.Second

func (c *cluster) open(loop context.Context) error {
	ctx, cancel := context.WithTimeout(loop, openLimit)
	defer cancel()
	if _, err := c.trust.Signer(); err != nil {
		return err
	}
	limited := c.storeCfg // the recorder opens the store itself
	limited.Limits = c.limits.OfStore()
	st, err := store.Open(ctx, limited)
	if err != nil {
		return err
	}
	if !c.mayWrite() {
		st = guardedStore{st, &c.state.etcdAnswered}
	}
	r, err := repo.Open(ctx, st, c.name)
	if r != nil && errors.Is(err, object.ErrDamaged) { // Admit decides without the identity
		c.log.Warn("repository identity unreadable", "error", err, "hint", hintOf(err))
	} else if err != nil {
		return err
	}
	if c.mayWrite() {
		c.probeStore(ctx, r.Store())
	}
	if loop.Err() != nil {
		return loop.Err() // a reload or the end, not a failure of the store
	}
	c.repo = repository{r.Trusting(c.trust), c.log}
	c.repositoryURL.Store(new(r.Store().String()))
	c.applySigners(ctx, r)
	warnOfNewKey(ctx, c)
	return nil
}

// probeStore logs what the store can do.
func (c *cluster) probeStore(ctx context.Context, st store.Store) {
	switch caps, err := store.Probe(ctx, st, probeKey); {
	case errors.Is(ctx.Err(), context.Canceled):
	case err != nil:
		// Roles without write access, such as one that only verifies, continue.
		c.log.Warn("store capabilities unknown", "store", st.String(), "error", err, "hint", hintOf(err))
	default:
		c.log.Info("store", "capabilities", caps.String())
		if caps.Unconditional() {
			c.log.Warn("store has no conditional writes: work may be done twice, and only prune.host prunes",
				"hint", "see docs/backup/stores.md")
		}
	}
}

// applySigners pins the keys that operators have allowed since.
func (c *cluster) applySigners(ctx context.Context, in *repo.Repo) {
	warning, err := in.Signers().Apply(ctx)
	if err != nil {
		warning = err.Error()
	}
	if warning != "" && warning != c.signersWarning {
		c.log.Warn("allowed signers not updated", "problem", warning)
	}
	c.signersWarning = warning
}

// signersLimit bounds how long the recorder waits for the list of allowed signers.
const signersLimit = 10 * time.Second

// applyFirst pins the keys of other recorders before their marks and segments are read. If the store is
// unreachable, the list that this host remembers applies.
func (c *cluster) applyFirst(loop context.Context, r *repo.Repo) {
	ctx, cancel := context.WithTimeout(loop, signersLimit)
	defer cancel()
	if _, err := r.Signers().Apply(ctx); err != nil {
		c.log.Debug("newest list of allowed signers not read", "error", err)
	}
}

// reportIgnored logs each object once that is ignored because of its signature: it may be forged.
func (c *cluster) reportIgnored() {
	all := c.repo.Documents().Ignored()
	for _, o := range all[min(c.ignored, len(all)):] {
		c.log.Warn("object ignored: no trusted host has signed it", "key", o.Key, "signature",
			o.Signed.String())
	}
	c.ignored = len(all)
}

// probeKey is the object that store.Probe writes. Only objects below coordination/ are ever overwritten.
const probeKey = "coordination/probe"

// storeFailed counts an error of the store, and logs it if it is new.
func (c *cluster) storeFailed(err error) {
	if c.state.storeFailed(err) {
		c.log.Error("store not usable", "error", err, "hint", hintOf(err))
	}
}

func (c *cluster) requestObserve() {
	select {
	case c.wake <- struct{}{}:
	default:
	}
}

// The daemon of members in pods may belong to a copy that was given the original's store, with the same key
// and host name. The copy's members never start. So such a daemon only reads the store until its own etcd has
// answered. The recorder needs no such rule: without a member, it uploads only what it had recorded before.

// awaitOwnEtcd returns when the daemon may write to the store; false if loop has ended first.
func (c *cluster) awaitOwnEtcd(loop context.Context) bool {
	for said := false; !c.mayWrite(); said = true {
		v, err := c.etcd.Look(loop)
		if err == nil && len(v.Answering()) > 0 {
			c.state.etcdAnswered.Store(true)
			ctx, cancel := context.WithTimeout(loop, openLimit)
			c.probeStore(ctx, c.repo.Store())
			cancel()
			break
		}
		if !said && loop.Err() == nil {
			c.log.Warn("jobs wait, and the store is only read, until etcd answers")
		}
		if wait.Sleep(loop, time.Second) != nil {
			return false
		}
	}
	return true
}

func (c *cluster) mayWrite() bool { return !c.cfg.Heal.Promote || c.state.etcdAnswered.Load() }

// guardedStore refuses writes until etcd has answered. Observing writes reports; only jobs delete.
type guardedStore struct {
	store.Store
	etcdAnswered *atomic.Bool
}

var errNoAnswerYet = errors.New("etcd has not answered this daemon yet")

// Unwrap returns the store itself.
func (s guardedStore) Unwrap() store.Store { return s.Store }

// Put implements store.Store.
func (s guardedStore) Put(ctx context.Context, key string, src store.Source, o store.PutOptions,
) (store.Info, error) {
	if !s.etcdAnswered.Load() {
		return store.Info{}, &store.Error{Op: "put", Key: key, Kind: store.Denied, Err: errNoAnswerYet}
	}
	return s.Store.Put(ctx, key, src, o)
}
