package drill

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"filippo.io/age"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/damage"
	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/foreign"
	"etcd-steward/backup/point"
	"etcd-steward/backup/rebuild"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/standby"
	"etcd-steward/backup/store"
	"etcd-steward/backup/timeline"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host/conf"
	"etcd-steward/internal/host/disk"
	"etcd-steward/restore"
)

// Options choose the restore point, and how it is rehearsed.
type Options struct {
	Repo       *repo.Repo
	Point      point.Point // the zero value is the newest
	Identities []age.Identity
	// File and OpenFile are those of restore.Options, and replace Repo and Point.
	File     string
	OpenFile func(context.Context) (*foreign.File, error)
	// Scratch is the directory in which the drill creates its private one.
	Scratch string
	// Standby and StandbyCache are those of restore.Options.
	Standby, StandbyCache string
	Host                  string
	// Etcd is the command line of a process that calls Serve with the one argument that is appended.
	Etcd []string
	// Program is the etcd that a restore would start here; "" if there is none. It is tried first.
	Program string
	// Quota is that of the etcd which a restore would start here.
	Quota conf.Quota
	// API rehearses the Kubernetes API, and sets its fields of the report. An error of package damage fails
	// the drill. If API is nil, NoAPI is the reason.
	API   func(ctx context.Context, e Etcd, report *coord.Drill) error
	NoAPI string

	Progress point.Progress
	Inspect  restore.Inspector
	// Located is called with the restore point before it is fetched.
	Located func(*point.Located)
	// Note receives details that can name keys, and so are not for the report.
	Note func(format string, a ...any)
}

// A Result is a drill that has reached a verdict.
type Result struct {
	coord.Drill
	// Standby is set if the snapshot came from there, and not from the store.
	Standby *standby.Use `json:"standby,omitempty"`
	// Etcd is the version of Options.Program, if it was tried.
	Etcd string `json:"etcd,omitempty"`
	// AsOf is the time whose state the restore point has; zero for a file.
	AsOf time.Time `json:"as_of,omitzero"`
	// MayBeEarlier means that AsOf is only an upper bound.
	MayBeEarlier bool `json:"-"`
	// Advice is the next step after a failure, if one is known.
	Advice hint.Text `json:"-"`
}

// Run rehearses a restore. It returns an error only if the drill has no verdict. The caller records the
// result with [coord.Marks.PutDrill].
func Run(ctx context.Context, o Options) (Result, error) {
	r := &run{Options: o, report: coord.Drill{Host: o.Host}, began: time.Now()}
	r.report.Named = o.Point != point.Point{}
	r.beginPhase("locate")
	err := r.rehearse(ctx)
	if err != nil && !r.isVerdict(ctx, err) {
		return Result{}, err
	}
	if err == nil && r.trial.failure != nil {
		return Result{}, r.trial.failure
	}
	r.beginPhase("")
	out := Result{Drill: r.report, Standby: r.standby, Etcd: r.trial.version}
	if r.point != nil {
		out.AsOf, out.MayBeEarlier = r.point.AsOf, r.point.MayBeEarlier()
	}
	out.At, out.OK, out.Seconds = time.Now().UTC(), err == nil, time.Since(r.began).Seconds()
	if err != nil {
		out.Problem, out.Advice = err.Error(), fail.AdviceOf(err)
	}
	return out, nil
}

// run is one drill.
type run struct {
	Options
	report  coord.Drill
	began   time.Time
	point   *point.Located
	standby *standby.Use
	trial   trial

	mu    sync.Mutex // progress is reported from several goroutines
	phase string
	since time.Time
}

// isVerdict reports whether an error is about the restore point.
func (r *run) isVerdict(ctx context.Context, err error) bool {
	elsewhere := []error{point.ErrNone, store.Unreadable, object.ErrNewerFormat}
	if ctx.Err() != nil || slices.ContainsFunc(elsewhere, func(e error) bool { return errors.Is(err, e) }) {
		return false
	}
	_, damaged := damage.Of(ctx, err)
	code := fail.ExitCode(err)
	if !damaged && r.report.Snapshot == "" && r.report.Named {
		return false // the named point does not exist
	}
	return code == fail.Wanting || code == fail.Failed && damaged
}

// beginPhase ends the current phase, and begins another unless name is empty.
func (r *run) beginPhase(name string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if name == r.phase {
		return
	}
	now := time.Now()
	if r.phase != "" {
		r.report.Phases = append(r.report.Phases,
			coord.DrillPhase{Name: r.phase, Seconds: now.Sub(r.since).Seconds()})
	}
	r.phase, r.since = name, now
}

func (r *run) followProgress(stage string, done, total int64) {
	if stage == "rebuild" || stage == "fetch" && done >= total {
		r.beginPhase("rebuild")
	}
	r.Progress.Report(stage, done, total)
}

func (r *run) rehearse(ctx context.Context) (err error) {
	dir, err := rebuild.NewScratchDir(r.Scratch, 0) // the restore checks the space
	if err != nil {
		return explainSpace(err)
	}
	defer dir.Remove(&err)
	from := r.Repo
	if from != nil {
		if from, err = timeline.UnattendedRepo(ctx, from); err != nil {
			return err
		}
	}
	var exact int64 // a bump would compact the revision that is compared
	o := restore.Options{
		Repo: from, Point: r.Point, Identities: r.Identities, Progress: r.followProgress,
		File: r.File, OpenFile: r.OpenFile, Inspect: r.Inspect, Users: point.AcceptOlderUsers,
		DataDir: filepath.Join(dir.Name(), dataName), Name: "drill", Single: true, Clone: true,
		BumpRevision: &exact, Standby: r.Standby, StandbyCache: r.StandbyCache,
		InitialAdvertisePeerURLs: []string{"http://127.0.0.1:1"}, // nothing listens for peers
	}
	o.History = dbfile.HistoryPolicy{Quota: r.Quota, AsIfBumped: true}
	plan, err := restore.Prepare(ctx, o)
	if err == nil { // unlike a restore, a drill runs beside etcd
		err = restore.CheckSpace(r.Scratch, plan.DiskNeed+disk.Reserve, plan.DiskFree)
	}
	if err != nil {
		return explainSpace(err)
	}
	r.report.Revision = plan.Revision
	if l := plan.Located(); l != nil {
		at := l.Resolved()
		r.point = l
		r.report.Timeline, r.report.Snapshot, r.report.Segments = at.Timeline, at.Snapshot, at.Segments
		if r.Located != nil {
			r.Located(l)
		}
	}
	r.beginPhase("fetch")
	_, err = restore.Try(ctx, plan, func(dataDir string, t *restore.Trial) error {
		r.report.Bytes = t.Size
		if warning := dbfile.QuotaWarning(t.Size, r.Quota, dbfile.HistoryDropped, ""); warning != "" {
			r.Note("WARNING: after this restore, %s", warning)
		}
		if filepath.Base(dataDir) != dataName {
			return fmt.Errorf("the restored directory %s is not called %q", dataDir, dataName)
		}
		return r.serveAndRead(ctx, filepath.Dir(dataDir), t.Built)
	})
	r.standby = plan.StandbyUse
	return explainSpace(err)
}

// explainSpace replaces the advice of a restore that lacks space.
func explainSpace(err error) error {
	if errors.Is(err, restore.ErrNoSpace) || errors.Is(err, disk.ErrReserve) {
		return fail.Refused(err, "choose another directory with --spool-dir")
	}
	return err
}

// serveAndRead runs the phases after the data directory in dir was built.
func (r *run) serveAndRead(ctx context.Context, dir string, rebuilt restore.Built) error {
	built := time.Since(r.began)
	r.beginPhase("digest")
	want, err := digestFile(ctx, filepath.Join(dir, dataName), rebuilt)
	if err != nil {
		return err
	}
	if r.trial, err = r.tryProgram(ctx, r.Program, dir); err != nil {
		return err
	}
	r.beginPhase("boot")
	booting := time.Now()
	e, err := startEtcd(ctx, dir, r.Etcd, r.report.Revision)
	if err != nil {
		return err
	}
	defer e.close()
	alive, cancel := e.process.While(ctx)
	defer cancel()
	if err := e.awaitReady(); err != nil {
		return r.blameEtcd(ctx, e, "etcd does not start on the restored data", err)
	}
	r.report.RestoreSeconds = (built + time.Since(booting)).Seconds()
	r.Progress.Report("boot", r.report.Bytes, r.report.Bytes)
	r.beginPhase("read")
	if err := e.readBack(alive, want, r.Progress); err != nil {
		return r.blameEtcd(ctx, e, "etcd does not serve the restored data", err)
	}
	r.report.Keys = want.database.Keys
	if r.report.NoAPI = r.NoAPI; r.API == nil {
		return nil
	}
	r.beginPhase("api")
	err = r.API(alive, e.Etcd, &r.report)
	if err != nil && alive.Err() != nil {
		return r.blameEtcd(ctx, e, "etcd has stopped while the API server read from it", err)
	}
	if r.report.NoAPI != "" {
		r.phase = "" // it has no time worth reporting
	}
	return err
}

// blameEtcd returns the verdict after an error of the scratch etcd, unless this machine has caused it.
func (r *run) blameEtcd(ctx context.Context, e *server, verdict string, cause error) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err := e.process.Starved(); err != nil {
		return fail.Hint(fmt.Errorf("scratch etcd: %w", err), "run the drill with more memory and disk space")
	}
	r.Note("%v", cause)
	if words := e.process.LastWords(); words != "" {
		r.Note("scratch etcd: %s", words)
	}
	return damage.Errorf("%s", verdict)
}
