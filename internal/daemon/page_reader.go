package daemon

import (
	"context"
	"sync"
	"time"

	"etcd-steward/backup/repo"
	"etcd-steward/internal/checkup"
	"etcd-steward/internal/config"
	"etcd-steward/internal/page"
	"etcd-steward/internal/plan"
	"etcd-steward/membership/health"
)

// The pace at which the store is read for the page. No number of viewers makes it faster.
const (
	pagePause = 2 * time.Second // between two rounds while the page is viewed
	pageRest  = time.Minute     // likewise while it is not, and between two listings for viewers
)

// pageState is what was read from the store for the page. Its values are replaced, never changed.
type pageState struct {
	viewed chan struct{} // full if the page was requested since the last round

	mu      sync.Mutex
	backups *pageBackups // nil before the first listing
	found   []health.Finding
	plan    *page.Plan
}

func newPageState() *pageState { return &pageState{viewed: make(chan struct{}, 1)} }

func (s *pageState) noteView() {
	select {
	case s.viewed <- struct{}{}:
	default:
	}
}

// pageReader reads the store for the page, so that no request does. It is apart from the watchdog: a store
// that hangs here makes only the page stale.
type pageReader struct {
	c       *cluster
	checkup *checkup.Checkup
	listed  chan datedCatalog // the newest one that is not read yet
	ended   string            // ID of the newest plan, if that is finished
}

type datedCatalog struct {
	*repo.Catalog
	at time.Time
}

func newPageReader(c *cluster, cfg *config.Config) *pageReader {
	return &pageReader{c: c, listed: make(chan datedCatalog, 1), checkup: &checkup.Checkup{
		Config: cfg, Cluster: c.cfg, Hint: hint,
		Repo: func(context.Context) (*repo.Repo, error) { return c.repo.Repo, nil },
	}}
}

// offer passes a listing to the reader without waiting. Only observe calls it. A nil reader drops it.
func (r *pageReader) offer(c *repo.Catalog, at time.Time) {
	if r == nil {
		return
	}
	select {
	case <-r.listed:
	default:
	}
	r.listed <- datedCatalog{c, at}
}

// run reads the details of each listing, and follows the open plan while the page is viewed.
func (r *pageReader) run(loop context.Context) {
	state, listed := r.c.state.shown, time.Now()
	for loop.Err() == nil {
		rest := false
		select {
		case <-loop.Done():
			return
		case catalog := <-r.listed:
			listed, rest = catalog.at, r.readBackups(loop, catalog) // the first backup is shown at once
		case <-state.viewed:
			if len(r.listed) > 0 {
				continue
			}
			if time.Since(listed) > pageRest {
				listed = time.Now()
				r.c.requestObserve()
			}
		}
		r.readPlan(loop)
		if sleep(loop, pagePause); rest {
			select {
			case <-loop.Done():
			case <-time.After(pageRest):
			case <-state.viewed:
				state.noteView()
			}
		}
	}
}

// readBackups judges a listing as `steward health` does, and reports whether anything can be restored. After
// an error the page keeps the last restore points.
func (r *pageReader) readBackups(loop context.Context, catalog datedCatalog) (restorable bool) {
	ctx, cancel := context.WithTimeout(loop, observeLimit)
	defer cancel()
	b, listing := r.checkup.Backups(ctx, catalog.Catalog)
	if loop.Err() != nil {
		return false
	}
	found := health.Judge(health.Input{Now: catalog.at, Backup: b})
	var backups *pageBackups
	if listing != nil {
		backups = newPageBackups(listing, catalog, b.NewestID)
	}
	state := r.c.state.shown
	state.mu.Lock()
	defer state.mu.Unlock()
	if state.found = found; backups != nil {
		state.backups = backups
	}
	return state.backups != nil && state.backups.Newest != nil
}

// readPlan reads the unfinished plan. While the store is unreachable the page keeps its last state.
func (r *pageReader) readPlan(loop context.Context) {
	ctx, cancel := context.WithTimeout(loop, observeLimit)
	defer cancel()
	board := r.c.repo.Plans(plan.DocumentKind)
	var shown *page.Plan
	id, err := plan.Newest(ctx, board)
	if err == nil && id != "" && id != r.ended {
		var p *plan.Plan
		var st *plan.State
		switch p, st, err = plan.Load(ctx, board, id); {
		case err != nil:
		case st.Phase.Finished():
			r.ended = id
		case st.Phase != "":
			shown = pagePlan(p, st)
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
	state.plan = shown
}

// pagePlan returns the steps of a plan in the order of their execution.
func pagePlan(p *plan.Plan, st *plan.State) *page.Plan {
	out := &page.Plan{
		ID: p.ID, Title: p.Title, Phase: string(st.Phase), Changed: st.Changed,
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
