package cluster

import (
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

// OldEnd returns the last revision of a cluster that the fence has found, and a party whose old data have it.
// It is 0 if no machine had readable data of that cluster.
func (b Basis) OldEnd(st *plan.State, of object.ClusterID) (party string, last object.Revision) {
	for _, p := range b.Parties() {
		var end oldEnd
		step := st.Steps[StepName(Fence, 0, p)]
		isKnown := step != nil && json.Unmarshal(step.Result, &end) == nil
		if isKnown && end.Cluster == of && end.Revision > last {
			party, last = p, end.Revision
		}
	}
	return party, last
}
