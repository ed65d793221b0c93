package daemon

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/daemon/page"
	"etcd-steward/cmd/internal/health/checkup"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/wait"
)

// The pace at which the store is read for the page. No number of viewers makes it faster.
const (
	pagePause = 2 * time.Second  // between two rounds while the page is viewed
	pageRest  = time.Minute      // likewise while it is not
	pageFresh = 15 * time.Second // between two listings for viewers
)

// pageState is what was read from the store for the page. Its values are replaced, never changed.
type pageState struct {
	viewed chan struct{} // full if the page was requested since the last round

	mu     sync.Mutex
	plan   *page.Plan
	status *plan.Status // of the newest plan, even if that is finished
}

func (s *pageState) newestPlan() *plan.Status {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.status
}

func (s *pageState) openPlan() *plan.Status {
	if p := s.newestPlan(); p != nil && !p.Phase.Finished() {
		return p
	}
	return nil
}

// hasEnded reports whether there is nothing more to read about a plan.
func (s *pageState) hasEnded(id string) bool {
	p := s.newestPlan()
	return p == nil && id == "" || p != nil && p.ID == id && p.Phase.Finished()
}

// planDue fires when an open plan must be read again. One that has stood still for long is read less often.
// Anyone who can write to the store can date a plan, so a date in the future counts as one in the past.
func (s *pageState) planDue() <-chan time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.plan == nil {
		return nil
	}
	return time.After(min(time.Since(s.plan.Changed).Abs()/10, pageRest))
}

func newPageState() *pageState { return &pageState{viewed: make(chan struct{}, 1)} }

func (s *pageState) noteView() {
	select {
	case s.viewed <- struct{}{}:
	default:
	}
}

// pageReader reads the store for the page, so that no request does. It is apart from the watchdog: a store
// that hangs here makes only the page and the finding about a plan stale.
type pageReader struct {
	c       *cluster
	config  *config.Config
	listed  chan string   // has the newest plan's ID if the store was listed since the last round
	archive archiveReader // only the listings use it
}

type datedCatalog struct {
	*repo.Catalog
	at time.Time
}

func newPageReader(c *cluster, cfg *config.Config) *pageReader {
	return &pageReader{c: c, config: cfg, listed: make(chan string, 1)}
}

func (r *pageReader) noteListing(ctx context.Context, in *repo.Repo) {
	id, _ := plan.Newest(ctx, in.Plans(plan.DocumentKind)) // a viewer's request reads it again
	select {
	case r.listed <- id:
	default:
	}
}

// run reads the open plan after a listing, and follows the plan until its end. A request is answered from
// memory, so the first viewer would otherwise see a finished plan as open until the next listing.
func (r *pageReader) run(loop context.Context) {
	var read time.Time
	for listed := time.Now(); ; _ = wait.Sleep(loop, pagePause) {
		select {
		case <-loop.Done():
			return
		case id := <-r.listed:
			if listed = time.Now(); listed.Sub(read) < pageRest || r.c.state.shown.hasEnded(id) {
				continue
			}
		case <-r.c.state.shown.planDue():
		case <-r.c.state.shown.viewed:
			if time.Since(listed) > pageFresh {
				listed = time.Now()
				r.c.requestObserve()
			}
		}
		read = time.Now()
		r.readPlan(loop)
	}
}

// readPlan reads the newest plan. While the store is unreachable the page keeps its last state.
func (r *pageReader) readPlan(loop context.Context) {
	ctx, cancel := context.WithTimeout(loop, observeLimit)
	defer cancel()
	board := r.c.repo.Plans(plan.DocumentKind)
	var shown *page.Plan
	var status *plan.Status
	id, err := plan.Newest(ctx, board)
	if err == nil && r.c.state.shown.hasEnded(id) {
		return
	}
	if err == nil && id != "" {
		var p *plan.Plan
		var st *plan.State
		switch p, st, err = plan.Load(ctx, board, id); {
		case err != nil:
		case st.Phase.Finished():
			status = p.Status(st)
		case st.Phase != "":
			shown, status = pagePlan(p, st), p.Status(st)
		}
	}
	if err != nil {
		r.c.log.Debug("plan not readable", "error", err)
		if board.Away(err) || ctx.Err() != nil {
			return
		}
	}
	state := r.c.state.shown
	state.mu.Lock()
	defer state.mu.Unlock()
	if state.plan != nil && shown == nil { // a restore has changed what the rest of the page shows
		r.c.requestObserve()
	}
	state.plan, state.status = shown, status
}

// pagePlan returns the steps of a plan in the order of their execution.
func pagePlan(p *plan.Plan, st *plan.State) *page.Plan {
	out := &page.Plan{
		ID: p.ID, Title: p.Title, Phase: string(st.Phase), Changed: st.Changed, Read: time.Now(),
		Left: time.Duration(p.Status(st).SecondsLeft) * time.Second,
	}
	if out.Changed.IsZero() {
		out.Changed = p.Made
	}
	states := map[plan.Mark]page.StepState{
		plan.Begun: page.Running, plan.Failed: page.Failed, plan.DoneOK: page.Done,
		plan.Undoing: page.Undoing, plan.Undone: page.Undone,
	}
	for _, step := range p.Order() {
		one := page.Step{Party: step.Party, Text: step.Text, State: page.Waiting}
		if s := st.Steps[step.Name]; s != nil {
			one.State, one.Error = states[s.Mark], s.Error
		}
		out.Steps = append(out.Steps, one)
	}
	return out
}

// Reading a fleet lists the whole store, so it is done rarely.
const (
	fleetRest  = 5 * time.Minute
	fleetLimit = 5 * time.Minute
)

// fleetReader reads all clusters in the store while the page is viewed.
type fleetReader struct {
	cfg    *config.Config
	viewed chan struct{}
	last   atomic.Pointer[page.Fleet]
}

// keepFleet returns a new reader for a config; nil if the page does not show the fleet.
func (s *state) keepFleet(cfg *config.Config) (r *fleetReader) {
	if cfg.Page.Fleet {
		r = &fleetReader{cfg: cfg, viewed: make(chan struct{}, 1)}
		r.last.Store(&page.Fleet{})
	}
	s.fleet.Store(r)
	return r
}

// view returns the last result, and requests a newer one.
func (r *fleetReader) view() *page.Fleet {
	select {
	case r.viewed <- struct{}{}:
	default:
	}
	return r.last.Load()
}

func (r *fleetReader) run(loop context.Context) {
	for {
		select {
		case <-loop.Done():
			return
		case <-r.viewed:
		}
		rows, err := r.readRows(loop)
		if err != nil {
			old := *r.last.Load()
			old.Problem = err.Error()
			r.last.Store(&old)
			_ = wait.Sleep(loop, pageRest)
			continue
		}
		next := &page.Fleet{Read: time.Now()}
		for _, row := range rows {
			next.Rows = append(next.Rows, pageFleetRow(row))
		}
		r.last.Store(next)
		_ = wait.Sleep(loop, fleetRest)
	}
}

func (r *fleetReader) readRows(loop context.Context) ([]checkup.FleetRow, error) {
	ctx, cancel := context.WithTimeout(loop, fleetLimit)
	defer cancel()
	cfg, err := r.cfg.StoreConfig()
	if err != nil {
		return nil, err
	}
	st, err := store.Open(ctx, cfg)
	if err != nil {
		return nil, err
	}
	return checkup.ReadFleet(ctx, checkup.FleetOptions{
		Store: st, Trust: func() (*trust.Policy, error) { return r.cfg.TrustPolicy() },
	})
}

func pageFleetRow(r checkup.FleetRow) page.FleetRow {
	levels := map[checkup.FleetState]page.Level{
		checkup.FleetCritical: page.Critical,
		checkup.FleetUnknown:  page.Warning,
		checkup.FleetWarning:  page.Warning,
		checkup.FleetUnpinned: page.Info,
		checkup.FleetOK:       page.Good,
	}
	out := page.FleetRow{
		Name: r.Cluster, State: string(r.State), Level: levels[r.State], Recorded: r.Recorded, Bytes: r.Bytes,
		Window: max(r.WindowUntil.Sub(r.WindowFrom), 0),
	}
	if r.Backup != nil {
		out.Backup = r.Backup.Time
	}
	if r.Drill != nil {
		out.Drill, out.DrillFailed = r.Drill.At, !r.Drill.OK
	}
	if r.State.Wanting() && len(r.Findings) > 0 {
		if out.Finding = r.Findings[0].Text; r.Findings[0].Member != "" {
			out.Finding = r.Findings[0].Member + ": " + out.Finding
		}
	}
	return out
}
