package survivor

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/coreos/go-semver/semver"
	"google.golang.org/protobuf/encoding/protowire"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/rootdir"
)

// v2Content is what logs and raft snapshots hold of etcd's old store, which no database file includes. The
// cluster's version is at /0/version there, and the keys of users are below /1.
type v2Content struct {
	version string
	keys    bool
	v3      bool // the log also has writes of the v3 API
}

// Field numbers of etcd's messages. Its packages no longer decode those of v2.
const (
	v2Method, v2Path, v2Value = 2, 3, 4 // Request
	v3Put, v3Txn              = 4, 6    // InternalRaftRequest
	snapFileData, snapData    = 2, 1    // snappb.Snapshot, raftpb.Snapshot
)

// bytesField returns a field of a protobuf message; nil if it has none of that number and type.
func bytesField(message []byte, want protowire.Number) []byte {
	for {
		number, kind, n := protowire.ConsumeField(message)
		if n < 0 {
			return nil
		}
		if number == want && kind == protowire.BytesType {
			_, _, tag := protowire.ConsumeTag(message)
			value, _ := protowire.ConsumeBytes(message[tag:])
			return value
		}
		message = message[n:]
	}
}

func (c *v2Content) addRequest(r []byte) {
	switch string(bytesField(r, v2Method)) {
	case "":
		c.v3 = c.v3 || bytesField(r, v3Put) != nil || bytesField(r, v3Txn) != nil
	case "PUT", "POST":
		path := string(bytesField(r, v2Path))
		if c.keys = c.keys || strings.HasPrefix(path, "/1/"); path == "/0/version" {
			c.version = string(bytesField(r, v2Value))
		}
	}
}

// maxRaftSnapshot bounds the memory for a raft snapshot.
const maxRaftSnapshot = 256 << 20

// addSnapshot adds a raft snapshot. Any other file adds nothing.
func (c *v2Content) addSnapshot(file string) {
	var store struct {
		Root struct {
			Children map[string]struct {
				Children map[string]struct{ Value string }
			}
		}
	}
	b, err := rootdir.ReadFile(file, maxRaftSnapshot)
	if err != nil || json.Unmarshal(bytesField(bytesField(b, snapFileData), snapData), &store) != nil {
		return
	}
	c.keys = c.keys || len(store.Root.Children["1"].Children) > 0
	if c.version == "" {
		c.version = store.Root.Children["0"].Children["version"].Value
	}
}

func (c *v2Content) addNewestSnapshot(dir string) {
	names, _ := rootdir.Names(dir)
	for _, name := range slices.Backward(names) {
		if filepath.Ext(name) == ".snap" {
			c.addSnapshot(filepath.Join(dir, name))
			return
		}
	}
}

func (d *Directory) findV2Keys(ofLog v2Content) {
	ofLog.addNewestSnapshot(d.snap())
	d.V2Keys = ofLog.keys
}

// refuseV2 refuses a source without v3 keys whose keys are those of the v2 API: it would restore as an empty
// cluster.
func (d *Directory) refuseV2() error {
	if d.Info.Revision > 1 {
		return nil
	}
	if d.wal == "" && d.Damage == "" {
		v, err := semver.NewVersion(d.Version)
		if err == nil && v.LessThan(semver.Version{Major: 3, Minor: 6}) {
			return fail.New(fail.Wanting, fmt.Errorf("%s has no keys: a snapshot of etcd %d.%d lacks v2 keys",
				d.Path, v.Major, v.Minor), v2Hint)
		}
		return nil
	}
	log, _ := readLog(d.wal, 0, Position{}) // a part of it is enough
	log.v2.addNewestSnapshot(d.snap())
	if d.Damage != "" && strings.HasPrefix(log.v2.version, "3.") { // its database may have had keys
		if log.v2.keys { // as in the result of `etcdctl backup`
			d.Damage += "; beside it are v2 keys, which steward does not restore"
		}
		return nil
	}
	return log.v2.refuseOnly(d.Path)
}

const v2Hint = "steward restores v3 keys: start that version of etcd on a copy of the data directory, and " +
	"convert the keys with `etcdctl migrate` of etcd 3.0 to 3.4"

func (c *v2Content) refuseOnly(path string) error {
	if !c.keys || c.v3 {
		return nil
	}
	version := "2" // 2.0 does not record it
	if v, err := semver.NewVersion(c.version); err == nil {
		version = fmt.Sprintf("%d.%d", v.Major, v.Minor)
	}
	return fail.New(fail.Wanting, fmt.Errorf("%s has only v2 keys, of etcd %s", path, version), v2Hint)
}

// RefuseV2Snapshot returns an error if a file is a raft snapshot (.snap) with keys of the v2 API.
func RefuseV2Snapshot(file string) error {
	var c v2Content
	if filepath.Ext(file) == ".snap" {
		c.addSnapshot(file)
	}
	return c.refuseOnly(file)
}
