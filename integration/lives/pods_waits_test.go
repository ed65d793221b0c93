package lives

import (
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"etcd-steward/integration/lab"
)

// TestWaitsOfPodsEnd has the rarer reasons to wait. Each event does what the log says.
func TestWaitsOfPodsEnd(t *testing.T) {
	lab.Soak(t)
	for _, e := range []podEvent{
		{"held-upgrade", (*statefulSet).heldUpgrade},
		{"gap", (*statefulSet).gap},
		{"all-damaged", (*statefulSet).allDamaged},
		{"no-permission", (*statefulSet).noPermission},
		{"wrong-store", (*statefulSet).wrongStore},
	} {
		t.Run(e.name, func(t *testing.T) {
			t.Parallel()
			layout := podLayout{version: "3.5", spelling: "flags"}
			playPods(t, layout, rand.New(rand.NewPCG(lab.Seed(t), 0)), []podEvent{e})
		})
	}
}

// inDaemon types a command as in the pod of stewardd.
func (s *statefulSet) inDaemon(args ...string) (string, error) {
	in := &pod{steward: s.spare.steward, enter: s.spare.enter, env: s.env}
	return s.try(in, append(args, "--config", filepath.Join(s.dir, "stewardd.yaml"))...)
}

// asDaemon repeats such a command until it works.
func (s *statefulSet) asDaemon(args ...string) {
	s.t.Helper()
	lab.Eventually(s.t, 2*time.Minute, "steward "+strings.Join(args, " "), func() error {
		out, err := s.inDaemon(args...)
		if err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})
}

func (s *statefulSet) absentLearner(i int) {
	defer s.pauseWrites()()
	lab.Eventually(s.t, time.Minute, "a learner", func() error {
		_, err := s.pods[0].cli.MemberAddAsLearner(s.t.Context(), []string{s.spare.peerURL})
		return err
	})
	s.wipe(s.pods[i])
	s.schedule(s.pods[i])
	s.awaitSaid(s.pods[i], s.spare.peerURL+" does not answer")
	s.asDaemon(append(strings.Fields(regexp.MustCompile(`member remove \w+`).FindString(s.said(s.pods[i]))), "--yes")...)
}

func (s *statefulSet) heldUpgrade(i int) {
	s.version = "3.6"
	for _, p := range s.others(i) {
		s.unschedule(p)
		s.configure(p, s.pods)
		s.schedule(p)
		s.settle(3)
	}
	p := s.pods[i]
	s.wipe(p)
	s.schedule(p)
	s.awaitSaid(p, "give it etcd 3.6")
	list, err := s.others(i)[0].cli.MemberList(s.t.Context())
	if err != nil || len(list.Members) != 3 {
		s.t.Fatalf("the held member has left: %v, %v", list, err)
	}
	s.unschedule(p)
	s.configure(p, s.pods)
	s.schedule(p)
}

// gap loses a segment that is not the last.
func (s *statefulSet) gap(int) {
	defer s.pauseWrites()()
	segments := func() (all []string) {
		_ = filepath.WalkDir(s.bucket, func(path string, d fs.DirEntry, _ error) error {
			if d != nil && !d.IsDir() && strings.Contains(d.Name(), ".chg") {
				all = append(all, path)
			}
			return nil
		})
		return all
	}
	put := func() {
		_, err := s.pods[0].cli.Put(s.t.Context(), "/unreachable", "yes")
		check(s.t, err)
		s.awaitStored(s.pods[0])
	}
	before := segments()
	put()
	lost := slices.DeleteFunc(segments(), func(path string) bool { return slices.Contains(before, path) })
	put()
	s.wipe(s.pods...)
	check(s.t, os.Remove(lost[0]))
	s.schedule(s.pods...)
	s.awaitSaid(s.pods[0], "a moment ago")
	s.obey(s.pods[0], "accept that loss")
	s.allowFounding()
	s.awaitSaid(s.pods[0], "note: revisions up to")
}

func (s *statefulSet) allDamaged(i int) {
	defer s.pauseWrites()()
	s.unschedule(s.pods...)
	for _, p := range s.pods {
		db, err := os.OpenFile(filepath.Join(p.dir, "data", "member", "snap", "db"), os.O_WRONLY, 0)
		check(s.t, err)
		_, err = db.WriteString(strings.Repeat("junk", 4096))
		check(s.t, err)
		check(s.t, db.Close())
	}
	s.schedule(s.pods...)
	for _, p := range s.pods {
		s.awaitSaid(p, "The data is damaged")
	}
	s.steward(s.pods[i], "recover", "--yes", "--use", "store")
	s.awaitAlone(s.pods[i])
	for _, p := range s.others(i) {
		s.obey(p, "to join")
	}
}

func (s *statefulSet) noPermission(int) {
	defer s.pauseWrites()()
	s.wipe(s.pods...)
	first := s.pods[0]
	first.command = slices.DeleteFunc(first.command, func(word string) bool { return word == "--restore" })
	s.schedule(s.pods...)
	s.obey(first, "to restore the newest")
	s.allowFounding()
}

func (s *statefulSet) wrongStore(int) {
	defer s.pauseWrites()()
	s.wipe(s.pods...)
	first := s.pods[0]
	first.env = append(first.env, "STEWARD_STORE=s3://mistyped")
	s.schedule(s.pods...)
	s.awaitSaid(first, "then create the container of etcd-0 anew")
	s.unschedule(first)
	s.configure(first, s.pods)
	s.allowFounding()
	s.schedule(first)
}
