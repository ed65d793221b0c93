package verify

import (
	"fmt"
	"slices"
	"time"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
	"etcd-steward/restore/kube/converge"
)

// CheckRestore is the check that the cluster was restored, and to the point that it is compared with.
const CheckRestore = "restore-point"

// A Restore is the restore that a cluster is verified against.
type Restore struct {
	Timeline object.Timeline `json:"timeline"`
	Revision int64           `json:"revision"`
	// NewRevision is the revision after the bump. It equals Revision if there was none, or none is known.
	NewRevision int64 `json:"new_revision"`
	// Time is zero if no restore is known.
	Time time.Time `json:"time,omitzero"`
	// Record is nil if the repository has none, or if the operator has described the restore.
	Record *repo.Successor `json:"-"`
	// Running is the ID of the running etcd cluster; 0 if it cannot be reached.
	Running object.ClusterID `json:"running_cluster_id,omitzero"`
}

// ChooseRecord returns the record of the running etcd cluster, else the newest one that is wanted, else the
// newest one. It returns nil if there is none, or if the running cluster was adopted rather than restored.
func ChooseRecord(all []repo.Successor, running object.ClusterID, wanted func(repo.Successor) bool,
) (chosen *repo.Successor) {
	byTime := func(a, b repo.Successor) int { return a.Restored.Compare(b.Restored) }
	for _, s := range slices.SortedStableFunc(slices.Values(all), byTime) {
		switch {
		case s.ClusterID == running && s.From == "":
			return nil
		case s.ClusterID == running:
			return &s
		case s.From != "" && (chosen == nil || wanted(s) || !wanted(*chosen)):
			chosen = &s
		}
	}
	return chosen
}

// IsPointOf reports whether a record is of a restore to r's point.
func (r Restore) IsPointOf(s repo.Successor) bool {
	return s.Timeline == r.Timeline && int64(s.Revision) == r.Revision
}

// judgeRestore judges the records. unrestored reports that the API servers are below the bump.
func (r Restore) judgeRestore(unrestored bool) converge.Finding {
	f := converge.Finding{
		Check: CheckRestore, State: converge.Failed, Component: converge.Etcd,
		Next: hint.F("{steward restore status}"),
		Evidence: []string{"after etcdutl or `restore survivor --in-place`, describe the restore with " +
			"--restored-at, --bump-revision and the flags of its restore point"},
	}
	switch s := r.Record; {
	case s != nil && r.Running != 0 && r.Running != s.ClusterID:
		f.Message = fmt.Sprintf("the restored etcd is not in use: cluster %s runs, and the restore of %s "+
			"made cluster %s", r.Running, term.Time(s.Restored), s.ClusterID)
	case s != nil && !r.IsPointOf(*s):
		f.Message = fmt.Sprintf("the cluster was restored to revision %d of timeline %s, not to %d of %s",
			s.Revision, s.Timeline, r.Revision, r.Timeline)
	case unrestored:
		f.Message = fmt.Sprintf("the restored etcd is not in use: no API server has reached revision %d",
			r.NewRevision)
	case r.Time.IsZero():
		f.State, f.Next = converge.NotChecked, hint.F("{steward backup list}")
		f.Message = fmt.Sprintf("no restore of this cluster is recorded; it is compared with revision %d",
			r.Revision)
	default:
		f.State, f.Evidence, f.Next = converge.OK, nil, hint.Text{}
		f.Message = fmt.Sprintf("restored to revision %d at %s", r.Revision, term.Time(r.Time))
	}
	return f
}
