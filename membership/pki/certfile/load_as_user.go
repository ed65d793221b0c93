package certfile

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path"
	"syscall"
	"time"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
	"etcd-steward/internal/rootdir"
)

// childName as the program's name turns every program that links this package into the child of loadAsUser.
const childName = "steward-load-pair"

// A loadJob has paths that are relative to the machine's root.
type loadJob struct {
	Pair
	CertDir string
}

func init() {
	if len(os.Args) != 1 || os.Args[0] != childName {
		return
	}
	if err := runLoadJob(); err != nil {
		fmt.Print(err)
		syscall.Exit(1)
	}
	syscall.Exit(0)
}

// runLoadJob drops its privileges itself, since the user may lack the permission to execute this program.
func runLoadJob() error {
	var j loadJob
	if err := json.NewDecoder(os.Stdin).Decode(&j); err != nil {
		return err
	}
	if j.UID != os.Geteuid() {
		err := errors.Join(syscall.Setgroups(j.Groups), syscall.Setgid(j.GID), syscall.Setuid(j.UID))
		if err != nil {
			return fmt.Errorf("change the user: %w", err)
		}
	}
	_, err := os.Stat(j.CertDir + "/.")
	if err == nil {
		_, err = rootdir.KeyPair(j.Cert, j.Key)
	}
	if bad, ok := errors.AsType[*os.PathError](err); ok {
		return bad.Err // the path is that of a working copy
	}
	return err
}

// loadAsUser loads the version "new" in a child process with the pair's user and groups.
func (s *fileSet) loadAsUser(ctx context.Context, m *host.Machine, p Pair) error {
	j := loadJob{Pair: p, CertDir: "." + path.Dir(s.paths[0])}
	j.Cert, j.Key = "."+s.workPath("new", 0), "."+s.workPath("new", len(s.files)-1)
	job, err := json.Marshal(j)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute) // the user can stop the child
	defer cancel()
	cmd := exec.CommandContext(ctx, "/proc/self/exe")
	cmd.Args, cmd.Env, cmd.Dir, cmd.Stdin = []string{childName}, []string{}, m.Path("/"), bytes.NewReader(job)
	out, err := cmd.Output()
	switch {
	case err == nil:
		return nil
	case len(out) == 0:
		return fmt.Errorf("test the new %s: %w", p.Cert, errors.Join(ctx.Err(), err))
	}
	return fail.Refused(fmt.Errorf("user %d cannot load the new %s and its key: %.200s", p.UID, p.Cert, out),
		fmt.Sprintf("fix the owners and modes along the paths: namei -l %s %s", p.Cert, p.Key))
}
