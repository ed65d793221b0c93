package rootdir

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
)

// maxLinks bounds how many symbolic links a path may lead through, as the kernel does.
const maxLinks = 40

// Resolve returns the path without links. Parts that do not exist are kept. For root, a link that belongs to
// another user is a [*LinkError].
func Resolve(path string) (string, error) { return resolveTrusting(path, 0) }

// ReadResolved is [ReadNamed], except that root follows only its own links and those of a trusted user, even
// if the path changes meanwhile. Any other link is a [*LinkError].
func ReadResolved(path string, limit int64, trusted int) ([]byte, error) {
	if os.Geteuid() != 0 {
		return ReadNamed(path, limit)
	}
	real, err := resolveTrusting(path, trusted)
	if err != nil {
		return nil, err
	}
	if filepath.Dir(real) == "/proc/self/fd" { // as for /dev/stdin
		return ReadNamed(real, limit)
	}
	dir, err := OpenDir(filepath.Dir(real))
	if err != nil {
		return nil, err
	}
	defer func() { _ = dir.Close() }()
	text, err := ReadFile(dir.Join(filepath.Base(real)), limit)
	return text, dir.Explain(err)
}

func resolveTrusting(path string, trusted int) (string, error) {
	return followPath(path, func(at string, st fs.FileInfo) (bool, error) {
		// The text of a link in /proc is not its target: /proc/PID/root reads as "/", but is the root of that
		// process.
		if st.Mode()&fs.ModeSymlink == 0 || strings.HasPrefix(at, "/proc/") {
			return false, nil
		}
		if uid, _ := ownerOf(st); os.Geteuid() == 0 && uid != 0 && uid != trusted {
			target, err := os.Readlink(at)
			if err == nil {
				err = &LinkError{Path: at, Target: target, UID: uid}
			}
			return false, err
		}
		return true, nil
	})
}

// followPath walks a path from the root directory on and returns where it leads. inspect is called for every
// directory and link on the way, and returns whether to follow a link by its text.
func followPath(path string, inspect func(at string, st fs.FileInfo) (follow bool, err error)) (string,
	error,
) {
	path, err := filepath.Abs(path)
	if err != nil {
		return "", err
	}
	at, links := "/", 0
	for rest := elements(path); len(rest) > 0; {
		next := filepath.Join(at, rest[0])
		rest = rest[1:]
		st, err := os.Lstat(next)
		if errors.Is(err, fs.ErrNotExist) {
			return filepath.Join(append([]string{next}, rest...)...), nil
		}
		if err != nil {
			return "", err
		}
		follow, err := inspect(next, st)
		if err != nil {
			return "", err
		}
		if !follow {
			at = next
			continue
		}
		if links++; links > maxLinks {
			return "", &fs.PathError{Op: "open", Path: path, Err: syscall.ELOOP}
		}
		target, err := os.Readlink(next)
		if err != nil {
			return "", err
		}
		if filepath.IsAbs(target) {
			at = "/"
		}
		rest = append(elements(target), rest...)
	}
	return at, nil
}

func elements(path string) []string {
	return strings.FieldsFunc(path, func(r rune) bool { return r == '/' })
}
