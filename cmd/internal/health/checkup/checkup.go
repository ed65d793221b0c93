package checkup

import (
	"context"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/timeline"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/daemon/status"
	"etcd-steward/cmd/internal/health"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/probe"
	"etcd-steward/membership"
	"etcd-steward/membership/pki/check"
)

// Checkup examines one cluster, once or repeatedly.
type Checkup struct {
	Config  *config.Config
	Cluster *config.Cluster
	Access  probe.Access
	Machine *host.Machine
	Place   membership.Place
	// Repo opens the cluster's repository for reading. It is called concurrently.
	Repo func(context.Context) (*repo.Repo, error)
	// Hint returns the command that helps with an error of the store.
	Hint func(error) hint.Text
	// Memory is what stewardd remembers of the repository. Commands leave it nil, and its file is read.
	Memory *repo.Memory
	// StateDir is root's. stewardd, which cannot read it, leaves it empty.
	StateDir string
	// Own is this machine's member, if its log could be read.
	Own Founder

	pending chan *health.Backup   // the store's answer to an earlier examination
	facts   atomic.Pointer[Facts] // the last that were read
}

// Options choose what is examined in addition to the members' status.
type Options struct {
	Store bool // read the state of the backups
	Peers bool // test the members' peer ports

	Compare probe.Options // how the members' data are compared, if at all
}

// Examine asks the members, the store and this machine's stewardd, all at once.
func (k *Checkup) Examine(ctx context.Context, o Options) (health.Input, error) {
	in := health.Input{Place: k.Place, Forced: k.Machine.Forced(), Owner: k.Machine.Owner}
	in.InstallerKey = k.Machine.MissingInstallerKey()
	in.Examined.Unread = k.Machine.Unread()
	var own *status.Document
	var wg sync.WaitGroup
	wg.Go(func() { own = status.Ask(ctx, k.Config.Listen) })
	if o.Store {
		wg.Go(func() { in.Backup = k.backupWithin(ctx, k.backup) })
		wg.Go(func() { in.Copies = k.copies(ctx) })
	}
	v, err := k.survey(ctx, o)
	wg.Wait()
	if err != nil {
		return in, err
	}
	in.View, in.Now = v, time.Now()
	var shared []coord.Daemon
	var history *timeline.History
	if f := k.facts.Load(); f != nil {
		history = f.History
		if shared = f.Jobs; in.Backup == &f.Backup {
			f.founded, f.Backup.IsMisdated = k.Own.foundingIn(ctx, k.Access, v, history)
			f.CompareLive(ctx, k.Access, v)
		}
	}
	v.SetSnapshots(history.Comparison().In(v, v))
	AddPods(context.WithoutCancel(ctx), &in, k.Access, history) // a slow store may have used up the time
	known, here := own.Cluster(k.Cluster.Name), coord.Daemon{}
	if known != nil {
		here = coord.Daemon{Host: own.Host, Failing: status.FailingJobs(known.Jobs)}
	}
	if in.Backup != nil {
		k.AddDaemon(in.Backup, own)
		in.Backup.Unprotected = k.unprotected()
		in.Backup.ExampleKeys = config.ExampleKeys(k.Config) // also if the store was not read
		in.Backup.Credentials = config.Credentials(k.Config)
	}
	in.Standby = k.standby()
	in.LedSince = LeaderAge(known, v, in.Now)
	in.Jobs = status.Failing(shared, here, in.Now)
	in.Roles = check.ForHealth(ctx, k.Machine, v, in.Now)
	in.Certificates = slices.Concat(health.OfFiles(k.Cluster.TLS.CA, k.Cluster.TLS.Cert),
		health.OfRoles(in.Roles))
	return in, nil
}

// survey returns a view without answers on a janitor: its default endpoint says nothing about the cluster.
func (k *Checkup) survey(ctx context.Context, o Options) (*probe.View, error) {
	if k.Cluster.IsJanitor() {
		return &probe.View{At: time.Now(), Unasked: true}, nil
	}
	look := o.Compare
	look.Metrics, look.Listen, look.Peers = true, true, o.Peers
	return probe.Look(ctx, k.Access, look)
}

// LeaderAge returns how long ago the leader of a view changed, as a stewardd has seen it; 0 if unknown.
func LeaderAge(known *status.Cluster, v *probe.View, now time.Time) time.Duration {
	agreed := v.Agreed()
	// The daemon can know another etcd of this machine by the same name, with other terms.
	if known != nil && known.View != nil && !known.View.IsOf(agreed.ClusterID) {
		return 0
	}
	return known.LeaderAge(agreed.Term, now)
}

// LeaderDied reports whether the leader before the present one is a member that does not answer. That
// explains an election, and is no sign of an unstable cluster.
func LeaderDied(known *status.Cluster, v *probe.View) bool {
	if known == nil || known.View == nil {
		return false
	}
	agreed := v.Agreed()
	for _, text := range slices.Backward(known.View.Leaders) {
		id, _ := strconv.ParseUint(text, 16, 64) // no member has the ID 0
		if id != agreed.Leader {
			_, isMember := agreed.Member(id)
			return isMember && v.ByID(id) == nil
		}
	}
	return false
}

// How often a Watch repeats its expensive parts at most.
const (
	hashEvery  = 30 * time.Second
	storeEvery = time.Minute
)

// Watch examines a cluster repeatedly. Hashes and the state of the backups are kept for a while.
type Watch struct {
	*Checkup
	history           *health.History
	hashed, last      *probe.View
	backup            *health.Backup
	spares            []health.Copy
	hashedAt, storeAt time.Time
	hashes            probe.HashSchedule
}

// NewWatch returns a Watch without any state.
func NewWatch(k *Checkup) *Watch { return &Watch{Checkup: k, history: health.NewHistory()} }

// Next examines the cluster once more.
func (w *Watch) Next(ctx context.Context) (health.Input, error) {
	o := Options{Store: time.Since(w.storeAt) >= storeEvery}
	if w.hashed == nil {
		o.Compare = probe.Options{Hash: true, Harmless: true}
	} else if time.Since(w.hashedAt) >= hashEvery {
		o.Compare = w.hashes.Next()
	}
	in, err := w.Examine(ctx, o)
	if err != nil {
		return in, err
	}
	if w.hashes.Observe(in.View); in.View.Hashed {
		w.hashed, w.hashedAt = in.View, time.Now()
	} else {
		probe.CopyHashes(in.View, w.hashed)
		in.View.SetSnapshots(in.View.Snapshots.In(in.View, w.hashed))
	}
	if o.Store {
		w.backup, w.spares, w.storeAt = in.Backup, in.Copies, time.Now()
	} else if w.backup.Recorder != nil { // its progress is judged against the present
		w.backup = new(*w.backup)
		w.AddDaemon(w.backup, status.Ask(ctx, w.Config.Listen))
	}
	if w.last != nil {
		w.history.Add(w.last)
	}
	in.Backup, in.Copies, in.History, w.last = w.backup, w.spares, w.history, in.View
	return in, nil
}
