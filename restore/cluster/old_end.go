package cluster

import (
	"cmp"
	"encoding/json"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/plan"
	"etcd-steward/restore/datadir"
)

// oldEnd is the result of the fence: where the history of a stopped member ends.
type oldEnd struct {
	Cluster  object.ClusterID `json:"cluster"`
	Revision object.Revision  `json:"revision"`
}

// reportOldEnd reports nothing of data that are lost or damaged.
func (j *job) reportOldEnd() {
	dirs, err := j.dirs()
	id, unknown := j.machine.Whose(j.etcd)
	if err != nil || unknown != nil {
		return
	}
	end := oldEnd{Cluster: object.ClusterID(id.Cluster)}
	err = dbfile.Read(datadir.DBPath(dirs[0]), func(f *dbfile.File) (err error) {
		end.Revision, _, err = f.Revisions()
		return err
	})
	if err == nil {
		j.Output = end
	}
}

// OldData are the renamed data of a machine.
type OldData struct {
	Host, Dir string
	Revision  object.Revision
}

// OldEnd returns the old data with the last revision of a cluster that the fence has found. They are zero if
// no machine had readable data of that cluster.
func (b Basis) OldEnd(st *plan.State, of object.ClusterID) (last OldData) {
	for _, p := range b.Parties() {
		var end oldEnd
		var moved replaced
		read := func(action string, result any) bool {
			step := st.Steps[StepName(action, 0, p)]
			return step != nil && json.Unmarshal(step.Result, result) == nil
		}
		if !read(Fence, &end) || end.Cluster != of || end.Revision <= last.Revision {
			continue
		}
		last = OldData{Host: p, Revision: end.Revision}
		if claim := st.Parties[p]; claim != nil {
			last.Host = cmp.Or(claim.Machine.Host, p)
		}
		if read(Replace, &moved) && len(moved.Aside) > 0 {
			last.Dir = moved.Aside[0]
		}
	}
	return last
}
