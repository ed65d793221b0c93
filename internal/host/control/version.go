package control

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path"
	"regexp"
	"strings"
	"time"

	"github.com/coreos/go-semver/semver"

	"etcd-steward/internal/host"
	"etcd-steward/internal/rootdir"
)

const askWithin = 30 * time.Second // for the version of a program

// imageVersion finds the version in an image's tag: v3.6.5-0, 3.5.21-0, v3.5.9.
var imageVersion = regexp.MustCompile(`:v?(3\.[0-9]+\.[0-9]+)`)

// EtcdVersion returns the version of an etcd, as its program or the tag of its image says; nil if neither
// tells. A program that another user can change is not asked: the files of etcd's release archive belong to
// whoever made it.
func EtcdVersion(ctx context.Context, m *host.Machine, e *host.Workload) (*semver.Version, error) {
	if e.Container {
		if found := imageVersion.FindStringSubmatch(e.Image); found != nil {
			return semver.NewVersion(found[1])
		}
		return nil, nil
	}
	if !path.IsAbs(e.Path) {
		return nil, nil
	}
	_, v, err := ProgramVersion(ctx, m.Path(e.Path))
	if foreign := new(rootdir.OwnerError); errors.As(err, &foreign) {
		return nil, nil
	}
	return v, err
}

// ProgramVersion asks an etcd program for its version, and returns where it really is. It runs no program
// that another user can change.
func ProgramVersion(ctx context.Context, file string) (real string, v *semver.Version, err error) {
	if real, err = rootdir.TrustedFile(file); err != nil {
		return "", nil, fmt.Errorf("%s cannot be used: %w", file, err)
	}
	ctx, cancel := context.WithTimeout(ctx, askWithin)
	defer cancel()
	cmd := exec.CommandContext(ctx, real, "--version")
	cmd.Env = []string{}
	out, err := cmd.Output()
	if err != nil {
		return "", nil, fmt.Errorf("%s --version: %w", file, err)
	}
	for line := range strings.Lines(string(out)) {
		if text, ok := strings.CutPrefix(line, "etcd Version: "); ok {
			if v, err = semver.NewVersion(strings.TrimSpace(text)); err != nil {
				err = fmt.Errorf("%s --version: %w", file, err)
			}
			return real, v, err
		}
	}
	return "", nil, fmt.Errorf("%s --version: %w", file, errors.New("not etcd"))
}
