package restorecmd

import (
	"context"
	"errors"
	"net"
	"path/filepath"
	"slices"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/rootdir"
	"etcd-steward/restore/survivor"
)

// copiedEtcd is the program of a container, in the state directory. It outlasts the command: a person may
// stop etcd by hand, and type it again.
const copiedEtcd = "etcd-of-container"

// findProgram adds the program of this machine's container to the options, if no other one is known to fit.
// It returns an error if the log of this machine's etcd is known to need another one.
func (s survivors) findProgram(ctx context.Context, o *survivor.Options) error {
	own, _ := s.machine.Etcd(s.EtcdName())
	if own == nil || s.databaseOnly || s.Flags.DryRun {
		return nil
	}
	var version string
	v, _ := control.EtcdVersion(ctx, s.machine, own) // an image need not tell
	if v != nil {
		version = v.String()
	}
	_, err := control.FindProgram(ctx, o.Programs, o.Own, version)
	if (err != nil || v == nil) && own.Container && s.etcdBinary == "" {
		copied, failed := s.copyProgram(own)
		if failed != nil {
			s.Warn("etcd's program was not copied from its container: %v", failed)
		}
		if disk.Exists(copied) {
			o.Programs = append(o.Programs, copied)
		}
		_, err = control.FindProgram(ctx, o.Programs, o.Own, version)
	}
	return err
}

// KeepEtcdProgram is for a command that stops etcd before `restore survivor` runs. That may need the program
// of etcd's container, and says so itself if it finds none.
func KeepEtcdProgram(ctx context.Context, s *command.Session) {
	run := survivors{s, new(survivorOptions), s.Machine()}
	o, err := run.options()
	if err == nil {
		_ = run.findProgram(ctx, &o)
	}
}

func (s survivors) copyProgram(own *host.Workload) (string, error) {
	state, err := rootdir.MakeState(s.StateDir())
	if err != nil {
		return "", err
	}
	data, err := own.DataDir()
	if err != nil {
		return "", err
	}
	to := filepath.Join(state, copiedEtcd)
	return to, control.CopyRunningProgram(data, to)
}

// isSilent reports whether an etcd says nothing to whoever connects, as after a start without a quorum. One
// that only refuses this machine's certificate may be serving others.
func isSilent(ctx context.Context, a probe.EndpointAccess, e *host.Workload) bool {
	speaks := func(url string) bool {
		at, err := a.Parse(url)
		if err == nil {
			_, err = a.Handshake(ctx, at)
		}
		var failed net.Error
		return !errors.As(err, &failed) || !failed.Timeout()
	}
	urls := askable(e.ClientURLs())
	return len(urls) > 0 && !slices.ContainsFunc(urls, speaks)
}
