package meter

import (
	"context"
	"fmt"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"etcd-steward/backup/trust"
	"etcd-steward/integration/forge"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/wait"
)

// A release is the programs of one version, with a store and a configuration.
type release struct {
	t             testing.TB
	programs, dir string
	meter         *Meter
}

// newReleases returns the previous and the current release, each with a store of its own.
func newReleases(t testing.TB, etcd *lab.Cluster) (all []release) {
	for _, programs := range []string{filepath.Dir(lab.Tool(t, "previous/steward")), lab.BuiltDir()} {
		r := release{t, programs, t.TempDir(), new(Meter)}
		server := httptest.NewServer(r.meter)
		t.Cleanup(server.Close)
		config := fmt.Appendf(nil, "store: %s\ns3: {endpoint: %q}\nencryption: {none: true}\nlisten: %s\n"+
			"clusters: [{name: main, endpoints: [%q], verify: {schedule: never}, prune: {schedule: never}}]\n",
			URL, server.URL, lab.NoListener, etcd.Endpoint(0))
		forge.Must(0, os.WriteFile(r.dir+"/config.yaml", config, 0o600))
		forge.Must(trust.LoadOrCreateSigner(r.dir + "/signing-key"))
		all = append(all, r)
	}
	return all
}

func (r release) command(program, args string) *exec.Cmd {
	state := r.t.TempDir()
	forge.Must(0, os.WriteFile(state+"/signing-key", forge.Must(os.ReadFile(r.dir+"/signing-key")), 0o600))
	cmd := exec.Command(filepath.Join(r.programs, program), strings.Fields(args+" --config "+r.dir+"/config.yaml")...)
	cmd.Env = append(os.Environ(), "STATE_DIRECTORY="+state, "CACHE_DIRECTORY="+state,
		"AWS_ACCESS_KEY_ID=meter", "AWS_SECRET_ACCESS_KEY=meter")
	return cmd
}

func (r release) run(args string) string {
	out, err := r.command("steward", args).CombinedOutput()
	if err != nil {
		r.t.Fatalf("%s/steward %s: %v\n%s", r.programs, args, err, out)
	}
	return string(out)
}

// writeDuring returns the slowest of the writes that a client makes meanwhile.
func writeDuring(b *testing.B, cli *clientv3.Client, every time.Duration, work func(),
) (slowest time.Duration) {
	ctx, stop := context.WithCancel(b.Context())
	var writer sync.WaitGroup
	writer.Go(func() {
		for wait.Sleep(ctx, every) == nil {
			began := time.Now()
			_, _ = cli.Put(b.Context(), "/counter", began.String()) // one that fails is a slow one
			slowest = max(slowest, time.Since(began))
		}
	})
	work()
	stop()
	writer.Wait()
	return slowest
}

// BenchmarkRequests counts those of three healthy daemons of each release, in the same five minutes.
func BenchmarkRequests(b *testing.B) {
	etcd := lab.StartEtcd(b, lab.EtcdOptions{Members: 3, UnsafeNoFsync: true})
	both := newReleases(b, etcd)
	for _, r := range both {
		r.run("backup create")
		for range 3 {
			lab.Start(b, "stewardd", r.command("stewardd", ""))
		}
	}
	write := func(d time.Duration) { writeDuring(b, etcd.Client(b), time.Second/2, func() { time.Sleep(d) }) }
	write(90 * time.Second) // a start is no regular cost
	var previous, current int
	for b.Loop() {
		previous += both[0].meter.Measure(func() {
			current += both[1].meter.Measure(func() { write(5 * time.Minute) }).Requests
		}).Requests
	}
	b.ReportMetric(float64(12*current/b.N), "requests/h")
	b.ReportMetric(float64(current)/float64(previous), "of-previous")
}

// BenchmarkSlowestWrite compares the releases in turn, on three members with 20 MB. That is small enough for
// health to ask for new hashes.
func BenchmarkSlowestWrite(b *testing.B) {
	etcd := lab.StartEtcd(b, lab.EtcdOptions{Members: 3, UnsafeNoFsync: true})
	cli := etcd.Client(b)
	for i := range 2000 {
		forge.Must(cli.Put(b.Context(), fmt.Sprint("/key", i), strings.Repeat("x", 10<<10)))
	}
	both := newReleases(b, etcd)
	for _, r := range both {
		r.run("backup create")
	}
	for _, args := range []string{"backup create", "health"} {
		b.Run(args, func(b *testing.B) {
			var slowest [2][]time.Duration
			for b.Loop() {
				for i, r := range both {
					run := func() { _ = r.command("steward", args).Run() } // health finds no daemon
					slowest[i] = append(slowest[i], writeDuring(b, cli, 2*time.Millisecond, run))
				}
			}
			median := func(all []time.Duration) float64 {
				return slices.Sorted(slices.Values(all))[len(all)/2].Seconds()
			}
			b.ReportMetric(1000*median(slowest[1]), "ms")
			b.ReportMetric(median(slowest[1])/median(slowest[0]), "of-previous")
		})
	}
}
