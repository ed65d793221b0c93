package daemon

import (
	"slices"
	"time"

	"etcd-steward/internal/term"
)

const badConfig = "config: the file on disk is invalid; the previous config is still in use"

// notReady returns every reason why backups are not reliable now.
func (s *state) notReady(now time.Time) []string {
	var reasons []string
	for name, c := range s.all() {
		for _, why := range c.notReady(now) {
			reasons = append(reasons, name+": "+why)
		}
	}
	slices.Sort(reasons)
	if r := s.reloaded(); !r.ok {
		reasons = append(reasons, badConfig)
	}
	return reasons
}

func (c *clusterState) notReady(now time.Time) (reasons []string) {
	c.mu.Lock()
	asked := c.seen || c.storeErr != nil
	c.mu.Unlock()
	if !asked {
		return []string{"store: not read yet"}
	}
	for _, f := range c.backupFindings(now) {
		if f.NotReady != "" {
			reasons = append(reasons, term.Clean(f.NotReady))
		}
	}
	return reasons
}
