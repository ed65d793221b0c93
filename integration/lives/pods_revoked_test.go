package lives

import (
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"etcd-steward/integration/lab"
)

func TestPodsWithJunkList(t *testing.T) {
	lab.Soak(t)
	t.Parallel()
	playPods(t, podLayout{version: "3.6", spelling: "variables"}, rand.New(rand.NewPCG(lab.Seed(t), 0)),
		[]podEvent{{"junk-list", (*statefulSet).junkList}})
}

// junkList starts sound members beside a list of signers that cannot be read, and then loses all volumes.
func (s *statefulSet) junkList(int) {
	defer s.pauseWrites()()
	p, lists := s.pods[0], filepath.Join(s.bucket, "lab", "main", "signers")
	check(s.t, os.MkdirAll(lists, 0o700))
	check(s.t, os.WriteFile(filepath.Join(lists, "00000001.json"), []byte("junk"), 0o600))
	s.unschedule(s.pods...)
	s.schedule(s.pods...)
	s.settle(3)
	s.awaitStored(p)

	s.wipe(s.pods...)
	s.clearLogs(s.pods...)
	s.schedule(s.pods...)
	s.awaitSaid(p, "a revocation needs a decision")
	if out, err := s.try(p, "recover", "--yes"); err == nil || !strings.Contains(out, "--ignore-unverified") {
		s.t.Fatalf("--yes decides about a revocation: %v: %s", err, out)
	}
	s.allowFounding()
	s.steward(p, "recover", "--yes", "--ignore-unverified")
	s.awaitSaid(p, "restored at revision")
}
