package control

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path"
	"regexp"
	"strings"
	"syscall"
	"time"

	"github.com/coreos/go-semver/semver"
	apiversion "go.etcd.io/etcd/api/v3/version"

	"etcd-steward/internal/atomicfile"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/rootdir"
)

// Program is an etcd program.
type Program struct {
	Path    string
	Version *semver.Version
	Own     []string // arguments with which steward runs its built-in etcd; nil for a stock etcd
}

// FindProgram returns the first program that can read the log of an etcd of this version: one of the same
// minor version, or of the next one. Others crash or refuse. own is the command of the built-in one, and is
// last.
func FindProgram(ctx context.Context, paths, own []string, version string) (Program, error) {
	want, err := semver.NewVersion(version)
	if err != nil || want.LessThan(semver.Version{Major: 3, Minor: 4}) {
		want = nil // a young cluster: its own etcd will do
	}
	var unfit []string
	for _, path := range paths {
		real, v, err := ProgramVersion(ctx, path)
		if err != nil {
			unfit = append(unfit, err.Error())
			continue
		}
		if versionFits(v, want) {
			return Program{Path: real, Version: v}, nil
		}
		unfit = append(unfit, fmt.Sprintf("%s is etcd %s", path, v))
	}
	builtIn, err := semver.NewVersion(apiversion.Version)
	if len(own) > 0 && err == nil && versionFits(builtIn, want) {
		return Program{own[0], builtIn, own[1:]}, nil
	}
	need := "etcd"
	if want != nil {
		need = fmt.Sprintf("etcd %d.%d or %[1]d.%[3]d", want.Major, want.Minor, want.Minor+1)
	}
	err = fmt.Errorf("%s is needed and was not found", need)
	if len(unfit) > 0 {
		err = fmt.Errorf("%w: %s", err, strings.Join(unfit, "; "))
	}
	return Program{}, fail.Refused(err, "download it from https://github.com/etcd-io/etcd/releases, "+
		"and pass it: --etcd-binary FILE")
}

// versionFits reports whether a program can read the log of that version, which is nil if it is unknown.
func versionFits(program, log *semver.Version) bool {
	return log == nil || program.Major == log.Major &&
		(program.Minor == log.Minor || program.Minor == log.Minor+1)
}

// CopyRunningProgram copies the program of the etcd that has a data directory open, also out of a container.
// It does nothing if none has. The copy will be run, so no other user must have been able to change it.
func CopyRunningProgram(dataDir, to string) error {
	pid, err := disk.Holder(dataDir)
	if err != nil || pid <= 0 {
		return err
	}
	from, err := os.Open(fmt.Sprintf("/proc/%d/exe", pid))
	if err != nil {
		return err
	}
	defer func() { _ = from.Close() }()
	info, err := from.Stat()
	if err != nil {
		return err
	}
	st, ok := info.Sys().(*syscall.Stat_t)
	if !ok || st.Uid != 0 && int(st.Uid) != os.Geteuid() || info.Mode().Perm()&0o022 != 0 {
		return fmt.Errorf("another user can change the program of process %d", pid)
	}
	f, err := os.OpenFile(to+".part", os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o700) //nolint:gosec // a program
	if err != nil {
		return err
	}
	_, err = io.Copy(f, from)
	if err != nil {
		return errors.Join(err, f.Close(), os.Remove(f.Name()))
	}
	return atomicfile.Commit(f, to, true)
}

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
