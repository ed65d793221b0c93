package lives

import (
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"etcd-steward/integration/lab"
)

var advisedRecover = regexp.MustCompile(`in the container of (\S+): \S+ (recover[^;\n]*)`)

// obey types a command that a pod's last message names: the one after some words.
func (s *statefulSet) obey(p *pod, after string) {
	s.t.Helper()
	lab.Eventually(s.t, 2*time.Minute, "the advice of "+p.name+" works", func() error {
		log := s.said(p)
		_, advice, _ := strings.Cut(log[max(0, strings.LastIndex(log, "steward: waiting")):], after)
		found := advisedRecover.FindStringSubmatch(advice)
		if found == nil {
			return fmt.Errorf("no command after %q in: %s", after, log[max(0, len(log)-2000):])
		}
		in := s.pods[slices.IndexFunc(s.pods, func(other *pod) bool { return other.name == found[1] })]
		out, err := s.try(in, append(strings.Fields(found[2]), "--yes")...)
		if err != nil { // the pods may have moved on since
			return fmt.Errorf("%s: %w: %s", found[0], err, out)
		}
		return nil
	})
}

func (s *statefulSet) clearLogs(pods ...*pod) {
	for _, p := range pods {
		check(s.t, os.WriteFile(s.logOf(p), nil, 0o600))
	}
}

// pauseWrites returns with all writes on all disks, and in the store.
func (s *statefulSet) pauseWrites() (resume func()) {
	s.writing.Lock()
	s.settle(3)
	s.awaitStored(s.pods[0])
	s.clearLogs(s.pods...)
	return s.writing.Unlock
}

func (s *statefulSet) others(i int) []*pod { return slices.Delete(slices.Clone(s.pods), i, i+1) }

// awaitAlone waits until a pod is a cluster of one, and the store has a backup of that cluster.
func (s *statefulSet) awaitAlone(p *pod) {
	s.t.Helper()
	s.allowFounding()
	s.awaitSaid(p, "restored at revision")
	s.awaitSaid(p, "keeps old volumes from starting")
	s.connectTo(p)
}

// checkReplaced starts pods of a replaced cluster while its successor is silent.
func (s *statefulSet) checkReplaced(pods ...*pod) {
	s.clearLogs(pods...)
	s.schedule(pods...)
	for _, p := range pods {
		s.awaitSaid(p, "has replaced")
	}
	s.killSome(pods...)
	time.Sleep(3 * time.Second)
	for _, p := range pods {
		if strings.Contains(s.said(p), "The data is sound") {
			s.t.Fatalf("%s has started on the replaced cluster", p.name)
		}
	}
}

func (s *statefulSet) recoverWithout(p *pod, away []*pod) {
	lab.Eventually(s.t, 2*time.Minute, "recover", func() error {
		out, err := s.try(p, "recover", "--yes", "--gone", away[0].name+","+away[1].name)
		if err == nil && !strings.Contains(out, "as it starts") {
			return fmt.Errorf("it has yet to miss its quorum: %s", out)
		}
		if err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})
	s.awaitAlone(p)
}

// daemonAwayToo recovers while stewardd cannot, so only the member itself can tell the store.
func (s *statefulSet) daemonAwayToo(i int) {
	defer s.pauseWrites()()
	p, away := s.pods[i], s.others(i)
	check(s.t, syscall.Kill(s.daemon.PID(), syscall.SIGSTOP))
	defer func() { check(s.t, syscall.Kill(s.daemon.PID(), syscall.SIGCONT)) }()
	s.unschedule(away...)
	s.recoverWithout(p, away)
	s.unschedule(p)
	s.checkReplaced(away...)
	s.schedule(p)
	for _, old := range away {
		s.obey(old, "to join that cluster")
	}
}

// volumesReturn has two nodes come back after the third was recovered: first only the store can tell them,
// and then only their memory.
func (s *statefulSet) volumesReturn(i int) {
	defer s.pauseWrites()()
	p, away := s.pods[i], s.others(i)
	s.unschedule(away...)
	s.recoverWithout(p, away)
	s.unschedule(p)
	s.checkReplaced(away...)
	s.unschedule(away...)
	for j := range s.pods {
		defer s.wires.apply(filters["cut store"], j)()
	}
	s.checkReplaced(away...)
	s.schedule(p)
	for _, old := range away {
		s.obey(old, "to join that cluster")
	}
}

// oldHistoryKept takes a recovery back. One command starts both old members.
func (s *statefulSet) oldHistoryKept(i int) {
	defer s.pauseWrites()()
	p, away := s.pods[i], s.others(i)
	s.unschedule(away...)
	s.recoverWithout(p, away)
	s.unschedule(p)
	s.checkReplaced(away...)
	s.obey(away[0], "with the old data instead")
	s.awaitSaid(away[1], "A person has kept")
	s.awaitSaid(away[0], "keeps old volumes from starting")
	s.clearLogs(p)
	s.schedule(p)
	s.obey(p, "to join")
}

// survivorsRunOn recovers a member that was only cut off.
func (s *statefulSet) survivorsRunOn(i int) {
	defer s.pauseWrites()()
	p, away := s.pods[i], s.others(i)
	var mend []func()
	for j := range s.pods {
		if j != i {
			mend = append(mend, s.wires.apply(filter{"iif eth0 drop", ""}, j))
		}
	}
	s.recoverWithout(p, away)
	for _, m := range mend {
		m()
	}
	lab.Eventually(s.t, 2*time.Minute, "health reports the replaced cluster", func() error {
		out, err := s.inDaemon("health")
		out = strings.Join(strings.Fields(out), " ")
		if err == nil || !strings.Contains(out, "in the container of "+away[0].name+": steward recover") {
			return fmt.Errorf("%s: %w", out, err)
		}
		return nil
	})
	for _, old := range away {
		lab.Eventually(s.t, 2*time.Minute, "recover in "+old.name, func() error {
			out, err := s.try(old, "recover", "--yes")
			if err != nil || !strings.Contains(out, "has replaced") {
				return fmt.Errorf("%s: %w", out, err)
			}
			return nil
		})
	}
}

// earlierTime follows the manual's way back.
func (s *statefulSet) earlierTime(int) {
	defer s.pauseWrites()()
	p, away := s.pods[0], s.others(0)
	before := time.Now().Add(time.Second)
	time.Sleep(3 * time.Second)
	_, err := p.cli.Delete(s.t.Context(), "/written/", clientv3.WithPrefix())
	check(s.t, err)
	s.awaitDated(p, before)
	s.unschedule(away...)
	command := []string{"recover", "--yes", "--to-time", before.Format(time.RFC3339Nano), "--gone", "etcd-1,etcd-2"}
	s.steward(p, command...)
	s.awaitAlone(p)
	again, _ := s.try(p, command...)
	if strings.Contains(again, "as it starts") {
		s.t.Fatalf("typed twice, it restores twice: %s", again)
	}
	s.schedule(away...)
	for _, old := range away {
		s.obey(old, "to join that cluster")
	}
}

// awaitDated waits until the store has the last write, and shows what was the newest revision at a time
// before it. A snapshot can bring that write before the segment does, which alone has the time marks.
func (s *statefulSet) awaitDated(p *pod, at time.Time) {
	s.awaitStored(p)
	lab.Eventually(s.t, time.Minute, "the store has the time marks", func() error {
		if out, err := s.try(p, s.rehearsal("--dry-run", "--to-time", at.Format(time.RFC3339Nano))...); err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})
}

// pastPassword goes back to before a change of the password, so the restored cluster refuses steward's login
// and has no backup. Without authentication it is earlierTime.
func (s *statefulSet) pastPassword(i int) {
	if !s.login {
		s.earlierTime(i)
		return
	}
	defer s.pauseWrites()()
	p, away := s.pods[0], s.others(0)
	before := time.Now().Add(time.Second)
	time.Sleep(3 * time.Second)
	_, err := p.cli.Put(s.t.Context(), "/later", "x")
	check(s.t, err)
	s.awaitDated(p, before)
	check(s.t, syscall.Kill(s.daemon.PID(), syscall.SIGSTOP)) // it still has the earlier password
	defer func() { check(s.t, syscall.Kill(s.daemon.PID(), syscall.SIGCONT)) }()
	_, err = p.cli.UserChangePassword(s.t.Context(), "root", "second")
	check(s.t, err)
	s.file("password", "second")
	s.unschedule(away...)
	s.steward(p, "recover", "--yes", "--to-time", before.Format(time.RFC3339Nano), "--gone", "etcd-1,etcd-2")
	s.allowFounding()
	s.awaitSaid(p, "etcdctl user passwd root")
	s.clearLogs(away...)
	s.schedule(away...)
	for _, old := range away {
		s.awaitSaid(old, "etcdctl user passwd root")
	}
	s.file("password", lab.RootPassword)
	s.awaitAlone(p)
	for _, old := range away {
		s.obey(old, "to join that cluster")
	}
}

// olderUsers loses all volumes between a change of users and its snapshot. Without authentication it is
// loseAll.
func (s *statefulSet) olderUsers(i int) {
	if !s.login {
		s.loseAll(i)
		return
	}
	defer s.pauseWrites()()
	p := s.pods[0]
	lab.Eventually(s.t, 3*time.Minute, "a change of users precedes its snapshot", func() error {
		for range 2 { // the snapshot of the second has to wait
			_, err := p.cli.RoleAdd(s.t.Context(), rand.Text())
			check(s.t, err)
			time.Sleep(3 * time.Second)
		}
		s.unschedule(s.pods...)
		out, _ := s.try(p, s.rehearsal("--dry-run")...)
		if strings.Contains(out, "--accept-older-users") {
			return nil
		}
		s.schedule(s.pods...)
		s.settle(3)
		return errors.New(out)
	})
	s.wipe(s.pods...)
	s.clearLogs(s.pods...)
	s.schedule(s.pods...)
	s.awaitSaid(p, "restore.accept_older_users")
	if out, err := s.try(p, "recover", "--yes"); err == nil || !strings.Contains(out, "--accept-older-users") {
		s.t.Fatalf("--yes accepts older users: %v: %s", err, out)
	}
	s.allowFounding()
	s.obey(p, "to accept that once")
	s.awaitSaid(p, "restored at revision")
}

// volumesReturnAfterRestore restores the store in the only pod that can be scheduled.
func (s *statefulSet) volumesReturnAfterRestore(i int) {
	defer s.pauseWrites()()
	p, away := s.pods[i], s.others(i)
	s.unschedule(away...)
	s.wipe(p)
	s.schedule(p)
	s.obey(p, "lost for good")
	s.awaitAlone(p)
	s.unschedule(p)
	s.checkReplaced(away...)
	s.schedule(p)
	for _, old := range away {
		s.obey(old, "to join that cluster")
	}
}

// newNamespace makes all pods anew, with other peer URLs than the store lists.
func (s *statefulSet) newNamespace(i int) {
	defer s.pauseWrites()()
	s.wipe(s.pods...)
	from := s.namespace.Load()
	s.namespace.Store(1 - from)
	for _, p := range append(slices.Clip(s.pods), s.spare) {
		p.peerURL = strings.Replace(p.peerURL, namespaces[from], namespaces[1-from], 1)
	}
	for _, p := range s.pods {
		s.configure(p, s.pods)
	}
	s.schedule(s.pods...)
	s.awaitSaid(s.pods[0], "no such host")
	s.obey(s.pods[i], "lost for good")
	s.allowFounding()
	s.awaitSaid(s.pods[0], "steward: starting")
}

// coldStartAfterRehearsal must need nobody, although the store has the record of a later cluster.
func (s *statefulSet) coldStartAfterRehearsal(i int) {
	defer s.pauseWrites()()
	s.unschedule(s.pods...)
	s.steward(s.pods[i], s.rehearsal("--yes")...)
	s.schedule(s.pods...)
}

// secondInstallation is given this one's store, and then follows its log to a store of its own.
func (s *statefulSet) secondInstallation(int) {
	defer s.pauseWrites()()
	p := s.spare
	config, err := os.ReadFile(filepath.Join(s.dir, "steward.yaml"))
	check(s.t, err)
	own := regexp.MustCompile(`endpoints: .*`).ReplaceAllString(string(config), "endpoints: ["+p.endpoint+"]")
	start := func(config string, flags ...string) {
		s.wipe(p)
		s.configure(p, []*pod{p}, flags...)
		p.env = append(p.env, "STEWARD_CONFIG="+s.file("copy.yaml", config))
		s.schedule(p)
	}
	start(own)
	s.awaitSaid(p, "a store of its own, add --restore-from "+s.store)
	out, err := s.try(p, "recover", "--yes", "--use", "store", "--gone", "etcd-0,etcd-1,etcd-2")
	if err == nil {
		s.t.Fatalf("a copy may restore beside the original: %s", out)
	}
	start(strings.Replace(own, s.store, s.store+"-copy", 1), "--restore-from", s.store)
	s.awaitSaid(p, "steward: starting")
	s.connectTo(p)
	s.checkWrites(p)
	s.unschedule(p)
}
