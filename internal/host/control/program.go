package control

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"syscall"

	"github.com/coreos/go-semver/semver"
	apiversion "go.etcd.io/etcd/api/v3/version"

	"etcd-steward/internal/atomicfile"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host/disk"
)

// Program is an etcd program.
type Program struct {
	Path    string
	Version *semver.Version
	Own     []string // arguments with which steward runs its built-in etcd; nil for a stock etcd
}

// FindProgram returns the first program that can read the log of an etcd of this version: one of the same minor
// version, or of the next one. Others crash or refuse. own is the command of the built-in one, and is last.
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

// CopyRunningProgram copies the program of the etcd that has a data directory open, also out of a container. It
// does nothing if none has. The copy will be run, so no other user must have been able to change it.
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
