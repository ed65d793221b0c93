package lives

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"etcd-steward/integration/lab"
)

// startS3 puts the first store on a server. Its objects stay files, which the life can read.
func (s *realSite) startS3() {
	s.s3 = lab.StartS3(s.t, lab.S3Options{Host: s.wires.address(testHost), PlainHTTP: true})
	s.first = filepath.Join(s.s3.Dir, s.s3.Bucket, "lab")
}

// writeCredentials gives a master valid or outdated ones.
func (s *realSite) writeCredentials(m Machine, valid bool) {
	password := lab.RootPassword
	until := time.Now().Add(lab.Valid)
	if !valid {
		password = "outdated"
		until = time.Now().Add(-time.Minute)
	}
	s.writeFile(s.path(m, "password"), password)
	if s.cluster.CA != nil {
		pair := s.cluster.CA.Issue(s.t, string(m), until)
		check(s.t, os.Rename(pair.Cert, s.path(m, "client.crt")))
		check(s.t, os.Rename(pair.Key, s.path(m, "client.key")))
	}
}

// networkConfig returns the end of a master's configuration.
func (s *realSite) networkConfig(m Machine) (text string) {
	switch {
	case s.cluster.CA != nil:
		text = fmt.Sprintf("  tls: {ca: %s, cert: %s, key: %s}\n", s.cluster.CA.File, s.path(m, "client.crt"),
			s.path(m, "client.key"))
	case s.life.needsPassword():
		text = fmt.Sprintf("  username: root\n  password_file: %s\n", s.path(m, "password"))
	}
	if !s.life.Has("defaults") {
		text += "  dial_timeout: 2s\n  health: {interval: 10s}\n"
	}
	return text + fmt.Sprintf("s3: {endpoint: %q, region: us-east-1}\n", s.s3.Endpoint)
}

func (s *realSite) Recorder() int {
	return max(0, slices.IndexFunc(s.masters, func(m *master) bool {
		return slices.Contains(s.runningMasters(), m) && s.readStatus(m).Recorder.State == "recording"
	}))
}

func (s *realSite) Findings(master int) []Alarm { return s.readStatus(s.masters[master]).View.Findings }

func (s *realSite) Use(masters ...int) {
	s.console = s.masters[masters[0]].name
	s.connect(masters...)
}

func (s *realSite) Impair(f Fault, i int) (repair func()) {
	m := s.masters[i]
	signal := func(sig syscall.Signal) {
		if m.daemon != nil {
			check(s.t, m.daemon.Signal(sig))
		}
		m.paused = m.daemon != nil && sig == syscall.SIGSTOP
	}
	setCredentials := func(valid bool) {
		s.writeCredentials(m.name, valid)
		signal(syscall.SIGHUP)
	}
	switch f {
	case "pause etcd":
		return s.cluster.Pause(s.t, i)
	case "pause daemon":
		signal(syscall.SIGSTOP)
		return func() { signal(syscall.SIGCONT) }
	case "freeze":
		return s.freeze(i)
	case "outdate password", "outdate certificate":
		setCredentials(false)
		return func() { setCredentials(true) }
	}
	return s.wires.apply(filters[f], i)
}

// mountDisk gives a member a file system of its own, which can be frozen.
func (w *wires) mountDisk(dir string) {
	w.shell(w.home, "mkdir -p %s; truncate -s 400M %[1]s.img; mkfs.ext4 -q %[1]s.img; mount -o loop %[1]s.img %[1]s", dir)
	w.t.Cleanup(func() { w.shell(w.home, "umount --lazy %s", dir) })
}

func (s *realSite) freeze(master int) (thaw func()) {
	dir := filepath.Dir(s.cluster.DataDir(master))
	s.wires.shell(s.wires.home, "fsfreeze --freeze %s", dir)
	thaw = sync.OnceFunc(func() { s.wires.shell(s.wires.home, "fsfreeze --unfreeze %s", dir) })
	s.t.Cleanup(thaw) // not even SIGKILL ends a process that waits for the disk
	return thaw
}

func (s *realSite) RestoreOn(masters []int) {
	var peers []string
	for _, i := range masters {
		peers = append(peers, s.cluster.Members[i].Name+"="+s.cluster.PeerURL(i))
	}
	s.restores++
	for _, i := range masters {
		m := s.cluster.Members[i]
		s.WipeMember(i)
		out, _ := s.runSteward(Machine(m.Name), "restore", "data-dir", "--yes", "--data-dir", m.DataDir,
			"--name", m.Name, "--initial-advertise-peer-urls", m.PeerURL, "--initial-cluster", strings.Join(peers, ","),
			"--initial-cluster-token", fmt.Sprint("restored-", s.restores),
			"--bump-revision", fmt.Sprint(s.restores*stockBump))
		if out.Exit != 0 {
			s.t.Fatalf("the restore of %s exits with %d: %s", m.Name, out.Exit, out.Said)
		}
	}
	for _, i := range masters {
		s.BootMember(i)
	}
}

func (s *realSite) SaveSurvivor(master int) Outcome {
	file := filepath.Join(s.t.TempDir(), "survivor.db")
	out, _ := s.runSteward(s.masters[master].name, "restore", "survivor", "--from", s.cluster.DataDir(master),
		"--to", file, "--etcd-binary", lab.Tool(s.t, "etcd-"+s.cluster.Version))
	if out.Exit == 0 {
		var err error
		out.Data, err = ReadDatabase(file)
		check(s.t, err)
	}
	return out
}

// isOfCluster is false for the timelines of members that differ, whose data the oracle does not follow.
func (s *realSite) isOfCluster(w Window) bool {
	id, _, _ := strings.Cut(w.Timeline, "-")
	return s.wires == nil || s.clusterIDs[id]
}
