package lives

import (
	"os"
	"testing"
	"time"

	"etcd-steward/integration/lab"
)

func TestMain(m *testing.M) {
	lab.RunAtOnce(10) // lives mostly wait for flushes and elections
	os.Exit(m.Run())
}

func realRunner() *Runner {
	return &Runner{Real: true, WithSite: func(t *testing.T, l Life, play func(Site)) { play(NewReal(t, l)) }}
}

func TestWrittenLives(t *testing.T) {
	lab.System(t)
	realRunner().PlayWritten(t)
}

func TestRandomLives(t *testing.T) {
	lab.System(t)
	realRunner().PlayRandom(t, Generate, 1, 100)
}

func TestRandomLivesOfMasters(t *testing.T) {
	lab.System(t)
	realRunner().PlayRandom(t, GenerateNetwork, 1, 30)
}

// The daemon that records has either side in its spool, and another daemon reads the other side late.
func TestForcedDuringOutage(t *testing.T) {
	lab.Soak(t)
	for _, master := range []string{"1", "3"} {
		l, err := Parse("network; put; start; put; force unseen " + master + "; verify; heal; mend; verify; sweep")
		check(t, err)
		realRunner().Play(t, "master"+master, l)
	}
}

// BenchmarkWriteToStore measures how long a write waits for the store after a fault of the recording master.
func BenchmarkWriteToStore(b *testing.B) {
	for _, fault := range Faults {
		b.Run(string(fault), func(b *testing.B) {
			l, err := Parse("network; defaults; put; start; put; " + string(fault))
			check(b, err)
			var longest time.Duration
			for b.Loop() {
				p := play(l, NewReal(b, l), func(string, ...any) {})
				if p.violation != nil {
					b.Fatal(p.violation.Text)
				}
				longest = max(longest, p.longestWait)
			}
			b.ReportMetric(longest.Seconds(), "s/write")
		})
	}
}
