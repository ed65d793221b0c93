package checkup

import (
	"fmt"
	"slices"
	"strings"

	"etcd-steward/backup/recorder"
	"etcd-steward/backup/repo"
)

// spooledBeyond describes the changes in this machine's spool that a catalog lacks; "" if there are none.
// Another master may have recorded the same ones.
func (k *Checkup) spooledBeyond(c *repo.Catalog) string {
	if k.Cluster == nil || k.Config.Path() == "" || !k.Cluster.Records() {
		return ""
	}
	dir := k.Cluster.ChangesDir()
	waiting := recorder.SpooledThrough(dir)
	for _, s := range c.Segments {
		if s.Last >= waiting[s.Timeline] {
			delete(waiting, s.Timeline)
		}
	}
	for _, e := range c.Backups() {
		if e.Revision >= waiting[e.Timeline] {
			delete(waiting, e.Timeline)
		}
	}
	var all []string
	for t, last := range waiting {
		all = append(all, fmt.Sprintf("up to revision %d of timeline %s, in %s", last, t, dir))
	}
	slices.Sort(all)
	return strings.Join(all, "; ")
}
