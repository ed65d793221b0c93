package planner

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/atomicfile"
	"etcd-steward/internal/host"
	"etcd-steward/internal/probe"
)

// leftOutFile is in the state directory.
const leftOutFile = "left-out.json"

// A LeftOutRecord is about the last restore of one etcd of this machine.
type LeftOutRecord struct {
	Etcd       string           `json:"etcd"`
	Restored   object.ClusterID `json:"cluster_id"`
	ClientURLs []string         `json:"client_urls"`
}

func readLeftOut(stateDir string) ([]LeftOutRecord, error) {
	return atomicfile.ReadState[[]LeftOutRecord](stateDir, leftOutFile)
}

// SaveLeftOut replaces the record of an etcd.
func SaveLeftOut(stateDir string, r LeftOutRecord) error {
	all, err := readLeftOut(stateDir)
	if errors.Is(err, fs.ErrNotExist) && len(r.ClientURLs) == 0 {
		return nil
	}
	all = slices.DeleteFunc(all, func(was LeftOutRecord) bool { return was.Etcd == r.Etcd })
	return atomicfile.WriteState(stateDir, leftOutFile, append(all, r))
}

// AskLeftOut returns the answers of the members that the restore of a cluster has left out, if they are of
// another cluster. Only root can read the records.
func AskLeftOut(ctx context.Context, stateDir string, restored uint64, access probe.Access) []*probe.Answer {
	all, _ := readLeftOut(stateDir) // UnreadLeftOut reports the error
	i := slices.IndexFunc(all, func(r LeftOutRecord) bool { return uint64(r.Restored) == restored })
	if i < 0 || len(all[i].ClientURLs) == 0 {
		return nil
	}
	// Other machines may have these addresses by now, so they get no password.
	access.Endpoints, access.Others, access.Username, access.Password = all[i].ClientURLs, nil, "", ""
	v, err := probe.Look(ctx, access, probe.Options{GivenOnly: true})
	if err != nil {
		return nil
	}
	return slices.DeleteFunc(v.Answering(), func(a *probe.Answer) bool { return a.ClusterID == restored })
}

// UnreadLeftOut returns the file of the records if it may exist, and AskLeftOut cannot read it.
func UnreadLeftOut(stateDir string) []host.Problem {
	path := filepath.Join(stateDir, leftOutFile)
	_, err := os.Lstat(path)
	if errors.Is(err, fs.ErrNotExist) { // most machines have none
		return nil
	}
	_, err = readLeftOut(stateDir)
	if err == nil {
		return nil
	}
	return []host.Problem{{Path: path, Err: err}}
}
