// Package simlives plays the lives of integration/lives in the simulation. It is below cmd because their
// alarms come from package checkup.
package simlives

import (
	"context"
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"testing"
	"time"

	"etcd-steward/backup/repo"
	"etcd-steward/cmd/internal/health"
	"etcd-steward/cmd/internal/health/checkup"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/lives"
	"etcd-steward/integration/sim"
	"etcd-steward/internal/probe"
)

// TestMain saves CPU time: a life has one busy goroutine at a time, and little live memory.
func TestMain(m *testing.M) {
	runtime.GOMAXPROCS(1)
	debug.SetGCPercent(400)
	os.Exit(m.Run())
}

func judge(ctx context.Context, r *repo.Repo, a probe.Access) (all []lives.Alarm, err error) {
	c, err := r.Catalog(ctx)
	if err != nil {
		return nil, err
	}
	f, err := checkup.Read(ctx, r, c, nil)
	if err != nil {
		return nil, err
	}
	v, err := probe.Look(ctx, a, probe.Options{})
	f.CompareLive(ctx, a, v)
	for _, found := range health.Judge(health.Input{Now: time.Now(), Backup: &f.Backup}) {
		if found.Severity != health.Info {
			all = append(all, lives.Alarm{
				Kind: string(found.Kind), Severity: fmt.Sprint(found.Severity),
				Text: found.Text + ": " + found.Evidence, Commands: commandsOf(found),
			})
		}
	}
	return all, err
}

func runner() *lives.Runner {
	withSite := func(t *testing.T, l lives.Life, play func(lives.Site)) { sim.WithSite(t, l, judge, play) }
	return &lives.Runner{WithSite: withSite}
}

func TestWrittenLives(t *testing.T) {
	lab.SkipShort(t)
	runner().PlayWritten(t)
}

func TestRandomLives(t *testing.T) {
	lab.System(t)
	runner().PlayRandom(t, lives.Generate, 20, 2000)
}

func TestDullLife(t *testing.T) {
	lab.System(t)
	l, err := lives.Dull()
	if err != nil {
		t.Fatal(err)
	}
	runner().Play(t, "90 days", l)
}

// A damaged repository.json stops neither the acceptance of a break nor a verification.
func TestBreakBesideDamagedIdentity(t *testing.T) {
	lab.SkipShort(t)
	l, err := lives.Parse("put; start; save; put 2; etcdutl bump; put; damage repository; mend; expect no break")
	if err != nil {
		t.Fatal(err)
	}
	runner().Play(t, "mended", l)
}

// Nothing shows that the new cluster replaces the old one, so a plain backup is refused. This life is not
// among the written ones, where it would wait in real time for a daemon that cannot record.
func TestNewClusterAfterOnlyManifestIsDamaged(t *testing.T) {
	lab.SkipShort(t)
	l, err := lives.Parse("put 3; backup; damage manifest 0; save; etcdutl token; put 2; start; mend")
	if err != nil {
		t.Fatal(err)
	}
	runner().Play(t, "mended", l)
}

func commandsOf(f health.Finding) (lines []string) {
	for _, line := range f.Commands {
		lines = append(lines, line.String())
	}
	return lines
}
