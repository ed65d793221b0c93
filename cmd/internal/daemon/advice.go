package daemon

import (
	"etcd-steward/cmd/internal/health"
	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/internal/hint"
	"etcd-steward/membership"
)

// surroundings are what the last survey has shown about the place of the daemon.
type surroundings struct {
	use    recovery.Use
	inPods bool // the members run in other pods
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

// noteSurroundings follows a survey.
func (w *watcher) noteSurroundings(in health.Input, found []health.Finding) {
	s := surroundings{hasEtcd: w.machine != nil && len(w.machine.Etcds) > 0}
	s.inPods = in.Place.Pods != nil
	s.hadEtcd = s.hasEtcd || w.state.lastSurroundings().hadEtcd
	if w.machine != nil {
		s.use = recovery.UseOfRecover(in, found)
	}
	w.state.around.Store(&s)
}

// firstAdvice returns the advice of a finding for the pages. h can be nil.
func (h *healthState) firstAdvice(f health.Finding) hint.Text {
	return recovery.FirstAdvice(f, h.lastSurroundings().use, hint.F("as root on a master: {steward recover}"))
}

// oneCommand returns the advice of a finding for a message, which leaves any choice between commands to
// `steward health`. h can be nil.
func (h *healthState) oneCommand(f health.Finding) string {
	next := h.firstAdvice(f).Parsed()
	n := len(next.Lines())
	if n == 1 || n == 0 && h.lastSurroundings().inPods && !next.IsZero() {
		return next.String()
	}
	return hint.F("{steward health}").String()
}
