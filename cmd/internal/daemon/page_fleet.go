package daemon

import (
	"context"
	"sync/atomic"
	"time"

	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/daemon/page"
	"etcd-steward/cmd/internal/health/checkup"
	"etcd-steward/internal/wait"
)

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
		checkup.FleetCritical: page.Critical, checkup.FleetUnknown: page.Warning, checkup.FleetWarning: page.Warning,
		checkup.FleetUnpinned: page.Info, checkup.FleetOK: page.Good,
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
