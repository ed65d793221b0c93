package sim

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"etcd-steward/backup/repo"
	"etcd-steward/integration/repotest"
)

// A process is a daemon or a command on a host. It can be killed at every message to or from the store.
type process struct {
	w      *world
	host   *host
	name   string
	dir    string // its durable files
	repo   *repo.Repo
	log    *slog.Logger
	cancel context.CancelFunc
	dead   chan struct{}
	killed atomic.Bool // set before any of its goroutines wakes
}

// runProcess runs main in a new process, and reports whether that was killed.
//
// Goroutines cannot be killed. Those of a dead process end as after a cancellation, but none of their
// requests arrives, and the directory is then put back as it was at the moment of death.
func (w *world) runProcess(ctx context.Context, h *host, name string, main func(context.Context, *process)) (
	killed bool,
) {
	p := &process{
		w: w, host: h, name: name, dir: filepath.Join(w.Dir, name), dead: make(chan struct{}),
		log: slog.New(w.Log).With("process", name),
	}
	check(os.MkdirAll(p.dir, 0o700))
	p.repo = must(repotest.TrustingAnybody(repo.OpenLater(w.bucket.Client(p.carry), clusterName)))
	ctx, p.cancel = context.WithCancel(ctx)
	defer p.cancel()
	main(ctx, p)
	if p.isDead() {
		check(os.RemoveAll(p.dir))
		check(os.Rename(p.dir+".killed", p.dir))
	}
	return p.isDead()
}

func (p *process) isDead() bool { return p.killed.Load() }

func (p *process) kill() {
	if p.isDead() {
		return
	}
	p.w.event(p.name, "killed")
	check(filepath.WalkDir(p.dir, func(path string, e fs.DirEntry, err error) error {
		to := p.dir + ".killed" + path[len(p.dir):]
		switch {
		case err != nil:
			return err
		case e.IsDir():
			return os.Mkdir(to, 0o700)
		}
		return os.WriteFile(to, must(os.ReadFile(path)), 0o600)
	}))
	p.killed.Store(true)
	p.cancel()
	close(p.dead)
}

// await takes the time of one message.
func (p *process) await(ctx context.Context, what string, delay time.Duration) error {
	return p.w.await(ctx, p.dead, &call{who: p.name, what: what, least: delay, network: true})
}

// unanswered is how long a request of a host that is cut off takes to fail.
const unanswered = 3 * time.Second

// carry is the process's memstore.Link.
func (p *process) carry(ctx context.Context, message string, delay time.Duration) error {
	if err := p.await(ctx, message, delay); err != nil {
		return err
	}
	switch {
	case p.w.chance(p.w.crash):
		p.kill()
		return errKilled
	case p.host.cutOff:
		return errors.Join(errors.New("no route to the store"), p.await(ctx, "", unanswered))
	}
	return nil
}

// report traces how an operation has ended. The error itself is only logged: it may have a temporary path.
func (p *process) report(operation string, err error) {
	switch {
	case p.isDead():
	case err != nil:
		p.log.Info("operation failed", "operation", operation, "error", err)
		p.w.event(p.name, operation+" failed")
	default:
		p.w.event(p.name, operation+" succeeded")
	}
}
