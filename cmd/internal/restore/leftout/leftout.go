// Package leftout remembers the members that a restore has declared gone, and asks them again. If they boot
// with their old data, they can form the old cluster beside the restored one.
package leftout

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/host"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/statefile"
)

// file is in the state directory.
const file = "left-out.json"

// A Record is about the last restore of one etcd of this machine.
type Record struct {
	Etcd       string           `json:"etcd"`
	Restored   object.ClusterID `json:"cluster_id"`
	ClientURLs []string         `json:"client_urls"`
}

func read(stateDir string) ([]Record, error) { return statefile.Read[[]Record](stateDir, file) }

// Save replaces the record of an etcd.
func Save(stateDir string, r Record) error {
	all, err := read(stateDir)
	if errors.Is(err, fs.ErrNotExist) && len(r.ClientURLs) == 0 {
		return nil
	}
	all = slices.DeleteFunc(all, func(was Record) bool { return was.Etcd == r.Etcd })
	return statefile.Write(stateDir, file, append(all, r))
}

// Ask returns the answers of the members that the restore of a cluster has left out, if they are of another
// cluster. Only root can read the records.
func Ask(ctx context.Context, stateDir string, restored uint64, access probe.Access) []*probe.Answer {
	all, _ := read(stateDir) // Unread reports the error
	i := slices.IndexFunc(all, func(r Record) bool { return uint64(r.Restored) == restored })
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

// Unread returns the file of the records if it may exist, and Ask cannot read it.
func Unread(stateDir string) []host.Problem {
	path := filepath.Join(stateDir, file)
	_, err := os.Lstat(path)
	if errors.Is(err, fs.ErrNotExist) { // most machines have none
		return nil
	}
	_, err = read(stateDir)
	if err == nil {
		return nil
	}
	return []host.Problem{{Path: path, Err: err}}
}
