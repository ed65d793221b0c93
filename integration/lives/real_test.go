package lives

import (
	"os"
	"testing"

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
	realRunner().PlayRandom(t, 4, 100)
}
