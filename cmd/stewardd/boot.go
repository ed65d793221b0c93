package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"time"

	"github.com/urfave/cli/v2"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/internal/platform"
	"etcd-steward/restore"
	"etcd-steward/restore/datadir"
	"etcd-steward/restore/drill"
)

// A deep verification starts a real etcd on a possibly damaged database, which can crash the process. So a
// hidden command of this program does it in a child process.
const bootName = "boot"

// bootOutputMax limits each output stream of the child.
const bootOutputMax = 64 << 10

// bootElsewhere is backup.Boot in a child process.
func bootElsewhere(ctx context.Context, file string, m *object.Manifest) (float64, error) {
	self, err := os.Executable()
	if err != nil {
		return 0, fmt.Errorf("locate this executable: %w", err)
	}
	cmd := exec.CommandContext(ctx, self, bootName, "--revision", fmt.Sprint(m.Database.Revision), file)
	cmd.Env = bootEnvironment()
	// It must neither write after the daemon's exit, nor die of a terminal's SIGHUP, which only reloads.
	cmd.SysProcAttr = platform.Child(0)
	runtime.LockOSThread() // Pdeathsig is sent when the thread ends
	defer runtime.UnlockOSThread()
	cmd.WaitDelay = 10 * time.Second
	answer, complaint := &tail{}, &tail{}
	cmd.Stdout, cmd.Stderr = answer, complaint
	if err := cmd.Run(); err != nil {
		if ctx.Err() != nil {
			return 0, ctx.Err()
		}
		return 0, fmt.Errorf("boot a scratch etcd: %w: %s", err, complaint)
	}
	var served datadir.Served
	if err := json.Unmarshal(answer.b, &served); err != nil {
		return 0, fmt.Errorf("boot a scratch etcd: %w", err)
	}
	return served.Seconds, restore.CompareServed(served, m.Database)
}

// bootEnvironment hides systemd's sockets and secrets from the child, and removes the memory limit.
func bootEnvironment() []string {
	return []string{"PATH=" + os.Getenv("PATH"), "TMPDIR=" + os.Getenv("TMPDIR"), "GOMEMLIMIT=off"}
}

func bootCommand() *cli.Command {
	return &cli.Command{
		Name: bootName, Hidden: true,
		Usage: "start a scratch etcd on a snapshot file, and print what it serves",
		Flags: []cli.Flag{&cli.StringFlag{Name: "revision", Required: true}},
		Action: func(c *cli.Context) error {
			if c.NArg() != 1 {
				return errors.New("want one file")
			}
			rev, err := strconv.ParseInt(c.String("revision"), 10, 64)
			if err != nil {
				return fmt.Errorf("revision: %w", err)
			}
			file := c.Args().First()
			served, err := datadir.Boot(c.Context, file, filepath.Dir(file), revision.Revision(rev))
			if err != nil {
				return err
			}
			return json.NewEncoder(c.App.Writer).Encode(served)
		},
	}
}

// drillEtcdName is the hidden command of a drill's scratch etcd.
const drillEtcdName = "drill-etcd"

func drillEtcdCommand() *cli.Command {
	return &cli.Command{
		Name: drillEtcdName, Hidden: true, Usage: "serve the data directory of a drill",
		Action: func(c *cli.Context) error { return drill.Serve(c.Context, c.Args().First(), c.App.Writer) },
	}
}

// tail keeps the last bootOutputMax bytes written.
type tail struct{ b []byte }

var _ io.Writer = (*tail)(nil)

func (t *tail) Write(p []byte) (int, error) {
	t.b = append(t.b, p...)
	if over := len(t.b) - bootOutputMax; over > 0 {
		t.b = t.b[over:]
	}
	return len(p), nil
}

func (t *tail) String() string { return string(t.b) }

// copyCredentialsCommand is what stewardd-secrets.service runs.
func copyCredentialsCommand() *cli.Command {
	return &cli.Command{
		Name: "copy-credentials", Hidden: true, Usage: "copy the unit's credentials, for systemd before 247",
		Action: func(c *cli.Context) error {
			if os.Getenv("CREDENTIALS_DIRECTORY") != "" {
				return nil // systemd passes them itself
			}
			return config.CopyCredentials("/", func(err error) {
				_, _ = fmt.Fprintln(c.App.ErrWriter, "stewardd: warning:", err)
			})
		},
	}
}
