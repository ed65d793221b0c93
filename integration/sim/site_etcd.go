package sim

import (
	"cmp"
	"maps"
	"os"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"etcd-steward/backup/revision"
	"etcd-steward/integration/lives"
)

// A disk is a data directory.
type disk struct {
	content
	raft
}

func (s *site) announce() {
	s.w.etcd.wakeWatches()
	s.yield()
}

func (s *site) Put(key, value string, lease int64) {
	e := s.w.etcd
	if lease != 0 {
		e.leases[lease] = true
	}
	e.putKey(e.newest()+1, key, value, lease)
	s.announce()
}

func (s *site) Delete(key string) {
	s.w.etcd.deleteKey(s.w.etcd.newest()+1, key)
	s.announce()
}

func (s *site) Revoke(lease int64) {
	e := s.w.etcd
	rev := e.newest() + 1
	delete(e.leases, lease)
	for _, key := range slices.Sorted(maps.Keys(e.keys)) {
		if e.keys[key].Lease == lease {
			e.deleteKey(rev, key)
		}
	}
	s.announce()
}

func (s *site) SetUser(name string, exists bool) {
	e := s.w.etcd
	e.authRevision++
	delete(e.users, name)
	if exists {
		e.users[name] = true
	}
}

func (s *site) Compact(rev int64) { s.w.etcd.compact = max(s.w.etcd.compact, revision.Revision(rev)) }

func (s *site) Read(rev int64) (lives.State, bool) {
	e := s.w.etcd
	resp, err := e.answerRange(&pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, Revision: rev})
	return lives.State{
		Revision: cmp.Or(rev, int64(e.newest())), Keys: resp.GetKvs(),
		Users: slices.Sorted(maps.Keys(e.users)),
	}, err == nil
}

func (s *site) Save() string {
	path := s.newPath()
	data, sum := s.w.etcd.snapshot()
	check(os.WriteFile(path, append(data, sum[:]...), 0o600))
	return path
}

func (s *site) Halt() {
	s.w.etcd.down = true
	s.w.etcd.starts++
	s.announce()
}

func (s *site) Boot() {
	s.Wait(time.Second)
	s.w.etcd.down = false
	s.w.etcd.term++
}

func (s *site) CopyDisks(name string) { s.disks[name] = disk{readFile(s.Save()), s.w.etcd.raft} }
func (s *site) UseDisks(name string)  { s.useDisk(s.disks[name]) }
func (s *site) Wipe()                 { s.useDisk(s.newCluster(newContent())) }
func (s *site) useDisk(d disk)        { s.w.etcd.content, s.w.etcd.raft = d.content, d.raft }

func (s *site) newCluster(c content) disk {
	return disk{c, raft{clusterID + s.token, memberID + s.token, 1}}
}

func (s *site) Etcdutl(file string, bump int64, newToken bool) {
	c := readFile(file)
	if bump > 0 {
		c.compact = c.newest() + revision.Revision(bump)
		c.apply(c.compact, &mvccpb.Event{Kv: new(mvccpb.KeyValue)})
	}
	if newToken {
		s.token++
	}
	s.useDisk(s.newCluster(c))
}

func (s *site) EditDatabase(edit func(path string) error) {
	path := s.newPath()
	s.w.etcd.writeFile(path)
	check(edit(path))
	s.w.etcd.content = readFile(path)
}
