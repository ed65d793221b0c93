package daemon

import (
	"cmp"
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"syscall"

	"golang.org/x/sync/errgroup"

	"etcd-steward/backup/verify"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/version"
)

// Options are the arguments of Run.
type Options struct {
	Config string        // path of the file; "" for none
	Flags  []config.Flag // override the file, also after a reload
	Log    io.Writer     // standard error
	// Boot starts a scratch etcd on a backup, for deep verifications. A damaged database can crash etcd, so
	// it must run in another process.
	Boot verify.Boot
	// DrillEtcd is the command line of the scratch etcd of drills (drill.Options.Etcd).
	DrillEtcd []string
}

// errStopped ends the group after SIGTERM.
var errStopped = errors.New("stopped")

// Run returns nil after SIGTERM, and an error with code fail.Interrupted after SIGINT. An invalid config is
// an error at the start; at SIGHUP, it is only logged.
func Run(ctx context.Context, o Options) error {
	handler := newLogging(o.Log)
	log := slog.New(handler)
	cfg, err := config.Load(o.Config, o.Flags...)
	if err != nil {
		return err
	}
	handler.configure(cfg.Log.Level, cfg.Log.Format)
	log.Info("starting", "version", version.Get().String(), "config", cfg.Path(), "pid", os.Getpid())

	state, pulse := newState(), newPulse()
	signals := make(chan os.Signal, 8)
	signal.Notify(signals, syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP)
	defer signal.Stop(signals)
	s := &supervisor{
		path: o.Config, flags: o.Flags, log: log, logging: handler, state: state, pulse: pulse,
		server: newServer(state, pulse, log), notifier: newNotifier(state, pulse, log),
		reload: make(chan struct{}, 1), signals: signals, boot: o.Boot, drillEtcd: o.DrillEtcd,
	}
	if err := s.apply(cfg); err != nil {
		return errors.Join(err, s.stop())
	}
	state.setReload(true)

	g, actors := errgroup.WithContext(ctx) // the first one that fails or is stopped ends the others
	g.Go(func() error { return s.listenForSignals(actors) })
	g.Go(func() error { return s.run(actors) })
	g.Go(func() error { return s.server.run(actors) })
	g.Go(func() error { return s.notifier.run(actors) })
	err = g.Wait()
	switch {
	case errors.Is(err, errStopped):
		err = nil
	case err == nil:
		err = ctx.Err()
	}
	if err = errors.Join(err, s.stopErr); err != nil {
		return err
	}
	log.Info("stopped")
	return nil
}

// listenForSignals requests a reload at SIGHUP, and ends the group at SIGTERM or SIGINT. Later signals are
// for stop.
func (s *supervisor) listenForSignals(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case sig := <-s.signals:
			switch sig {
			case syscall.SIGHUP:
				select {
				case s.reload <- struct{}{}:
				default: // a reload is pending already
				}
			case syscall.SIGINT:
				s.notifier.stopping()
				return fail.New(fail.Interrupted, errors.New("interrupted"), "")
			default:
				s.notifier.stopping()
				return errStopped
			}
		}
	}
}

// Check returns an error if the daemon would not start with the config at path, or would ignore one of its
// URLs. It reads all files that the config names.
func Check(path string, flags ...config.Flag) error {
	cfg, err := config.Load(path, flags...)
	if err != nil {
		return err
	}
	for i := range cfg.Clusters {
		c, err := prepare(cfg, &cfg.Clusters[i])
		if err == nil {
			err = cmp.Or(c.channels.targetsErr, c.channels.pingErr)
		}
		if err != nil {
			return err
		}
	}
	_, err = newProtection(cfg, slog.New(slog.DiscardHandler))
	return err
}
