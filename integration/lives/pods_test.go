package lives

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"etcd-steward/integration/lab"
)

// A podEvent happens to one pod, or to all, and ends with three voters. No command is typed unless it says
// so.
type podEvent struct {
	name string
	play func(s *statefulSet, i int)
}

var podEvents = []podEvent{
	{"lose", (*statefulSet).lose},
	{"damage-database", (*statefulSet).damageDatabase},
	{"damage-log", (*statefulSet).damageLog},
	{"lose-cut-off", (*statefulSet).loseCutOff},
	{"restart-without-store", (*statefulSet).restartWithoutStore},
	{"shrink-and-grow", (*statefulSet).shrinkAndGrow},
	{"lose-two", (*statefulSet).loseTwo},
	{"lose-all", (*statefulSet).loseAll},
}

// recoveryEvents need a person, who types what the logs say.
var recoveryEvents = []podEvent{
	{"second-installation", (*statefulSet).secondInstallation},
	{"cold-start-after-rehearsal", (*statefulSet).coldStartAfterRehearsal},
	{"absent-learner", (*statefulSet).absentLearner},
	{"daemon-away-too", (*statefulSet).daemonAwayToo},
	{"volumes-return", (*statefulSet).volumesReturn},
	{"old-history-kept", (*statefulSet).oldHistoryKept},
	{"survivors-run-on", (*statefulSet).survivorsRunOn},
	{"earlier-time", (*statefulSet).earlierTime},
	{"volumes-return-after-restore", (*statefulSet).volumesReturnAfterRestore},
	{"new-namespace", (*statefulSet).newNamespace},
	{"past-password", (*statefulSet).pastPassword},
	{"older-users", (*statefulSet).olderUsers},
}

// TestPods plays each event once.
func TestPods(t *testing.T) {
	lab.System(t)
	t.Parallel()
	layout := podLayout{version: "3.6", spelling: "variables", tls: true}
	playPods(t, layout, rand.New(rand.NewPCG(lab.Seed(t), 0)), podEvents)
}

// TestPodsWithPerson leaves two of the slowest events to the soak.
func TestPodsWithPerson(t *testing.T) {
	lab.System(t)
	t.Parallel()
	layout := podLayout{version: "3.6", spelling: "variables", wrapped: true}
	playPods(t, layout, rand.New(rand.NewPCG(lab.Seed(t), 0)), recoveryEvents[:8])
}

func TestPodsPastPassword(t *testing.T) {
	lab.System(t)
	t.Parallel()
	layout := podLayout{version: "3.6", spelling: "flags", password: true}
	playPods(t, layout, rand.New(rand.NewPCG(lab.Seed(t), 0)), recoveryEvents[len(recoveryEvents)-2:])
}

// TestUpgradeOfPods replaces the previous release as a StatefulSet does, from the last pod to the first.
// On the way, each release must recover the cluster with members of the other.
func TestUpgradeOfPods(t *testing.T) {
	lab.Soak(t)
	t.Parallel()
	upgrade := func(i int) podEvent {
		return podEvent{"upgrade", func(s *statefulSet, _ int) {
			if s.previous {
				s.previous = false
				s.daemon.Stop()
				s.startDaemon()
			}
			p := s.pods[i]
			s.unschedule(p)
			p.steward = s.program("steward")
			s.configure(p, s.pods)
			s.schedule(p)
		}}
	}
	lose := func(i int) podEvent { return podEvent{"lose", func(s *statefulSet, _ int) { s.lose(i) }} }
	leave := func(i int) podEvent { return podEvent{"lose-two", func(s *statefulSet, _ int) { s.loseTwo(i) }} }
	layout := podLayout{version: "3.6", spelling: "variables", namesAll: true, previous: true}
	playPods(t, layout, rand.New(rand.NewPCG(lab.Seed(t), 0)), []podEvent{
		upgrade(2), lose(2), lose(0), leave(2), upgrade(1), leave(0), upgrade(0),
	})
}

// TestRandomLivesOfPods plays STEWARD_LIVES lives of three events, each on another layout.
func TestRandomLivesOfPods(t *testing.T) {
	lab.Soak(t)
	count, err := strconv.Atoi(os.Getenv("STEWARD_LIVES"))
	if err != nil {
		count = 30
	}
	first := lab.Seed(t)
	for seed := first; seed < first+uint64(count); seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			random := rand.New(rand.NewPCG(seed, 0))
			layout := podLayout{
				version: []string{"3.5", "3.6", "3.7"}[seed%3], spelling: []string{"flags", "variables", "file"}[random.IntN(3)],
				namesAll: random.IntN(2) == 0, password: seed%2 == 0, walApart: random.IntN(4) == 0,
			}
			layout.tls = layout.spelling != "file" && random.IntN(2) == 0
			layout.slowDNS, layout.wrapped = random.IntN(3) == 0, layout.spelling == "variables" && random.IntN(2) == 0
			events := []podEvent{
				podEvents[random.IntN(len(podEvents))], recoveryEvents[seed%uint64(len(recoveryEvents))],
				recoveryEvents[random.IntN(len(recoveryEvents))],
			}
			random.Shuffle(len(events), func(i, j int) { events[i], events[j] = events[j], events[i] })
			playPods(t, layout, random, events)
		})
	}
}

// playPods checks that steward founds no second cluster, and that no acknowledged write is lost.
func playPods(t *testing.T, layout podLayout, random *rand.Rand, events []podEvent) {
	t.Logf("layout %+v", layout)
	s := newStatefulSet(t, layout, random)
	s.schedule(s.pods...)
	s.killSome(s.pods...)
	s.settle(3)
	if s.password {
		lab.EnableAuth(t, s.pods[0].cli)
		s.login = true
		s.connect()
		s.steward(s.pods[0], "backup", "create", "--dial-timeout", "1m", // so that a restore has the user
			"--config", filepath.Join(s.dir, "stewardd.yaml"))
	}
	ctx, cancel := context.WithCancel(t.Context())
	var writer sync.WaitGroup
	writer.Go(func() { s.write(ctx) })
	defer writer.Wait()
	defer cancel()
	for _, e := range events {
		time.Sleep(time.Second) // for some writes
		i := random.IntN(3)
		began, foundings := time.Now(), s.foundings
		e.play(s, i)
		// A new cluster lets a client wait for ever with its old token.
		if s.login && s.foundings > foundings {
			s.writing.Lock()
			s.connect()
			s.writing.Unlock()
		}
		s.settle(3)
		t.Logf("event %s %d took %v", e.name, i, time.Since(began).Round(time.Second))
	}
}

// killSome kills pods at random moments of what they are doing.
func (s *statefulSet) killSome(pods ...*pod) {
	for range s.random.IntN(6) {
		time.Sleep(time.Duration(s.random.IntN(1500)) * time.Millisecond)
		pods[s.random.IntN(len(pods))].kill()
	}
}

func (s *statefulSet) wipe(pods ...*pod) {
	s.unschedule(pods...)
	for _, p := range pods {
		check(s.t, os.RemoveAll(p.dir))
		check(s.t, os.WriteFile(s.logOf(p), nil, 0o600))
	}
}

func (s *statefulSet) lose(i int) {
	s.wipe(s.pods[i])
	s.schedule(s.pods[i])
	s.killSome(s.pods[i])
}

func (s *statefulSet) damage(p *pod, file func() string, offset int64, size int) {
	s.unschedule(p)
	f, err := os.OpenFile(file(), os.O_WRONLY, 0)
	check(s.t, err)
	_, err = f.WriteAt([]byte(strings.Repeat("junk", size/4)), offset)
	check(s.t, err)
	check(s.t, f.Close())
	before := s.keptAside(p)
	s.schedule(p)
	s.killSome(p)
	s.settle(3)
	if s.keptAside(p) <= before {
		s.t.Fatalf("the damaged data of %s was not kept", p.name)
	}
}

func (s *statefulSet) keptAside(p *pod) int {
	kept, _ := filepath.Glob(filepath.Join(p.dir, "data", "member.bak-*Z"))
	return len(kept)
}

func (s *statefulSet) damageDatabase(i int) {
	p := s.pods[i]
	s.damage(p, func() string { return filepath.Join(p.dir, "data", "member", "snap", "db") }, 8192, 256<<10)
}

func (s *statefulSet) damageLog(i int) {
	p := s.pods[i]
	s.damage(p, func() string {
		segments, _ := filepath.Glob(filepath.Join(s.walOf(p), "*.wal"))
		return segments[0]
	}, 120, 64)
}

func (s *statefulSet) awaitSaid(p *pod, words string) {
	s.t.Helper()
	lab.Eventually(s.t, 2*time.Minute, p.name+" says: "+words, func() error {
		if !strings.Contains(strings.Join(strings.Fields(s.said(p)), " "), words) {
			return fmt.Errorf("it says: %s", s.said(p))
		}
		return nil
	})
}

// loseCutOff is the case that once made two clusters, if it is the first member, whose settings name nobody
// else.
func (s *statefulSet) loseCutOff(i int) {
	i %= 2
	s.wipe(s.pods[i])
	mend := s.wires.apply(filters["cut masters"], i)
	s.schedule(s.pods[i])
	s.awaitSaid(s.pods[i], "is silent")
	s.killSome(s.pods[i])
	mend()
}

func (s *statefulSet) restartWithoutStore(int) {
	s.unschedule(s.pods...)
	for i := range s.pods {
		defer s.wires.apply(filters["cut store"], i)()
	}
	s.schedule(s.pods...)
	s.killSome(s.pods...)
	s.settle(3)
}

// shrinkAndGrow scales to one member and back, onto the old volumes.
func (s *statefulSet) shrinkAndGrow(int) {
	for n := 2; n > 0; n-- {
		lab.Eventually(s.t, time.Minute, "a member is removed", func() error { return s.remove(s.pods[n]) })
		s.awaitSaid(s.pods[n], "was removed from the cluster, and stays out")
		s.pods[n].kill()
		s.settle(n)
		s.unschedule(s.pods[n])
	}
	s.schedule(s.pods[1:]...)
	s.killSome(s.pods[1:]...)
}

// remove does nothing if that is done already.
func (s *statefulSet) remove(p *pod) error {
	ctx, cancel := context.WithTimeout(s.t.Context(), 10*time.Second)
	defer cancel()
	list, err := s.pods[0].cli.MemberList(ctx)
	if err != nil {
		return err
	}
	for _, m := range list.Members {
		if m.GetName() == p.name {
			_, err = s.pods[0].cli.MemberRemove(ctx, m.GetID())
		}
	}
	return err
}

func (s *statefulSet) try(in *pod, args ...string) (string, error) {
	words := slices.Concat(in.enter, []string{in.steward}, args)
	cmd := exec.CommandContext(s.t.Context(), words[0], words[1:]...)
	cmd.Env = in.env
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func (s *statefulSet) steward(in *pod, args ...string) string {
	s.t.Helper()
	out, err := s.try(in, args...)
	if err != nil {
		s.t.Fatalf("in %s, steward %v: %v\n%s", in.name, args, err, out)
	}
	return out
}

func (s *statefulSet) allowFounding() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.foundings++
}

// loseTwo types the one command that the empty members name.
func (s *statefulSet) loseTwo(survivor int) {
	s.writing.Lock()
	s.settle(3) // the survivor has all writes
	lost := slices.Delete(slices.Clone(s.pods), survivor, survivor+1)
	s.wipe(lost...)
	s.writing.Unlock()
	s.schedule(lost...)
	p := s.pods[survivor]
	for _, waiting := range lost {
		s.awaitSaid(waiting, "in the container of "+p.name+": "+waiting.steward+" recover")
	}
	s.allowFounding()
	s.steward(p, "recover", "--yes")
	s.awaitSaid(p, "The best disk that is left")
	s.killSome(s.pods...)
}

// awaitStored returns once a restore would have the last write of a pod's cluster.
func (s *statefulSet) awaitStored(p *pod) {
	var stored string
	lab.Eventually(s.t, time.Minute, "a read", func() error {
		ctx, cancel := context.WithTimeout(s.t.Context(), 5*time.Second)
		defer cancel()
		last, err := p.cli.Get(ctx, "none")
		if err == nil {
			stored = fmt.Sprintf(`"revision": %d`, last.Header.GetRevision())
		}
		return err
	})
	lab.Eventually(s.t, 2*time.Minute, "the store has the last write", func() error {
		listing, _ := s.try(p, s.rehearsal("--dry-run", "-o", "json")...)
		if !strings.Contains(listing, stored) {
			return fmt.Errorf("no %s in %s", stored, listing)
		}
		return nil
	})
}

func (s *statefulSet) rehearsal(flags ...string) []string {
	return append([]string{
		"restore", "data-dir", "--single", "--data-dir", filepath.Join(s.t.TempDir(), "unused"), "--name", "x",
		"--initial-advertise-peer-urls", "http://127.0.0.1:1",
	}, flags...)
}

func (s *statefulSet) loseAll(int) {
	s.writing.Lock()
	s.awaitStored(s.pods[0])
	s.wipe(s.pods...)
	s.writing.Unlock()
	s.schedule(s.pods[:2]...)
	s.awaitSaid(s.pods[0], "is silent")
	s.allowFounding()
	s.schedule(s.pods[2])
	s.awaitSaid(s.pods[0], "Restore the store")
	s.killSome(s.pods...)
}
