package control

import (
	"context"
	"os/exec"
	"path"
	"strings"
	"time"

	"etcd-steward/internal/host"
	"etcd-steward/internal/rootdir"
)

// A Failure is a start of etcd that has ended with an error.
type Failure struct {
	// At tells one start from the next.
	At  time.Time
	Err error
	// Final reports that etcd has given up by itself, or that systemd will not start it again.
	Final bool
}

// FailureSince asks the control's Diagnose. Without one, and for any other program than etcd, it returns nil.
func (c *Control) FailureSince(ctx context.Context, w *host.Workload, since time.Time) *Failure {
	if c.Diagnose == nil || w.Program != "etcd" {
		return nil
	}
	return c.Diagnose(ctx, c, w, since)
}

// CheckStart returns the error of a start since a time that has failed for good.
func (c *Control) CheckStart(ctx context.Context, w *host.Workload, since time.Time) error {
	f := c.FailureSince(ctx, w, since)
	if f == nil || !f.Final {
		return nil
	}
	return f.Err
}

// RefusedFlag returns the line with which an etcd's program refuses its flags; "" if it accepts them, or cannot
// be asked. Like [EtcdVersion], it runs no program that another user can change.
func RefusedFlag(ctx context.Context, m *host.Machine, e *host.Workload) string {
	var args []string
	for _, arg := range e.Launch.Args {
		if arg.Unclear != "" {
			return ""
		}
		args = append(args, arg.Text)
	}
	if len(args) == 0 || e.Container || !path.IsAbs(e.Path) {
		return ""
	}
	program, err := rootdir.TrustedFile(m.Path(e.Path))
	if err != nil {
		return ""
	}
	return TryFlags(ctx, program, args)
}

// TryFlags returns the line with which a program of etcd refuses some flags; "" if it accepts them. etcd parses
// all flags before it prints its version, and then ends.
func TryFlags(ctx context.Context, program string, args []string) string {
	for _, arg := range args {
		if strings.HasPrefix(strings.TrimLeft(arg, "-"), "version=") { // it could make etcd start
			return ""
		}
	}
	ctx, cancel := context.WithTimeout(ctx, askWithin)
	defer cancel()
	cmd := exec.CommandContext(ctx, program, append([]string{"--version"}, args...)...)
	cmd.Env = []string{}
	out, err := cmd.CombinedOutput()
	if err == nil || ctx.Err() != nil {
		return ""
	}
	line, _, _ := strings.Cut(string(out), "\n")
	return line
}
