package sim

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"filippo.io/age"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/trust"
	"etcd-steward/integration/lives"
	"etcd-steward/integration/sim/memstore"
	"etcd-steward/internal/probe"
)

// A Judge returns the warnings and critical findings of `steward health` about the backups. Only a package
// below cmd can write one.
type Judge func(context.Context, *repo.Repo, probe.Access) ([]lives.Alarm, error)

// A site is the world of a life. It implements lives.Site.
type site struct {
	w       *world
	ctx     context.Context
	life    lives.Life
	judge   Judge
	masters []*master
	console *process // for the commands of the first master
	serial  int      // names files and buckets

	disks map[string]disk
	token uint64 // decides the IDs of a new cluster

	second, next, hidden *memstore.Bucket // the copy, the result of a rekey, and the unmounted store

	keys, pins []trust.Pin // all that masters ever had; those in the configuration
	stranger   *trust.Signer
	identities []age.Identity
	recipients []age.Recipient
}

// WithSite calls play with a simulated site. As with Run, t must not be parallel.
func WithSite(t *testing.T, l lives.Life, judge Judge, play func(lives.Site)) {
	o := Options{Dir: memoryDir(t), Spool: t.TempDir()}
	if os.Getenv("STEWARD_LIFE") != "" {
		o.Log = slog.NewTextHandler(os.Stdout, nil)
	}
	res := runWorld(t, o, newCalmWorld, func(ctx context.Context, w *world) {
		s := &site{w: w, ctx: ctx, life: l, judge: judge, disks: map[string]disk{}, stranger: newSigner()}
		for i := range l.Masters() {
			s.masters = append(s.masters, &master{host: &host{name: fmt.Sprint("m", i)}})
			s.LoseState(i, true)
		}
		s.console, s.second = &process{w: w, host: s.masters[0].host, name: "console"}, s.newBucket()
		s.addIdentity()
		s.Pin()
		play(s)
	})
	if len(res.Violations) > 0 {
		t.Error(strings.Join(res.Violations, "\n"))
	}
}

func newCalmWorld(o Options) *world {
	w := &world{scheduler: newScheduler(o.Seed), Options: o, counts: map[string]int{}}
	w.bucket, w.etcd = memstore.New(memstore.Options{}), newEtcd(w)
	w.calm()
	return w
}

func (s *site) newName() string {
	s.serial++
	return fmt.Sprint("-", s.serial)
}

func (s *site) newPath() string { return filepath.Join(s.w.Dir, "file"+s.newName()) }

func (s *site) newBucket() *memstore.Bucket { return memstore.New(memstore.Options{Name: s.newName()}) }

func (s *site) addIdentity() {
	id := must(age.GenerateX25519Identity())
	s.identities, s.recipients = append(s.identities, id), []age.Recipient{id.Recipient()}
}

// yield returns when all other goroutines are blocked. It follows whatever may have woken one.
func (s *site) yield() { s.Wait(time.Millisecond) }

func (s *site) Wait(d time.Duration) { s.w.pause(s.ctx, "life", d, d) }
func (s *site) Age(d time.Duration)  { s.Wait(d) }
func (s *site) Objects() []string    { return s.w.bucket.Keys() }
func (s *site) Lose(key string)      { check(s.w.bucket.Direct().Delete(s.ctx, key)) }
func (s *site) Damage(key string)    { s.w.bucket.Damage(key) }
func (s *site) Remount()             { s.w.bucket.Swap(s.hidden) }

func (s *site) Unmount() {
	s.hidden = s.newBucket()
	s.w.bucket.Swap(s.hidden)
}

func (s *site) SetOutage(out bool) {
	for _, m := range s.masters {
		m.cutOff = out
	}
}
