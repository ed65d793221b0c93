package input

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"time"

	"github.com/dustin/go-humanize"
	"golang.org/x/sys/unix"

	"etcd-steward/internal/platform"
)

// MaxFile is the limit of settings, secrets and certificates.
const MaxFile = 1 << 20

const (
	// writerWait is how long a FIFO may have no writer: a script can start it just after the reader.
	writerWait = 2 * time.Second
	// pipeWait leaves the writer of a pipe enough time to ask a person for a passphrase.
	pipeWait = 2 * time.Minute
)

// ErrTooLarge is returned for an input beyond its limit.
var ErrTooLarge = errors.New("too large")

func readError(name string, err error) error { return &fs.PathError{Op: "read", Path: name, Err: err} }

func tooLarge(name string, limit int64) error {
	return readError(name, fmt.Errorf("%w: the limit is %s", ErrTooLarge, humanize.IBytes(uint64(limit))))
}

// ReadFile reads a file or a pipe of at most limit bytes.
func ReadFile(path string, limit int64) ([]byte, error) {
	return ReadArgument(context.Background(), path, nil, limit)
}

// ReadArgument is [ReadFile], except that "-" stands for stdin unless that is nil.
func ReadArgument(ctx context.Context, path string, stdin io.Reader, limit int64) ([]byte, error) {
	if path == "-" && stdin != nil {
		return readStream(ctx, stdin, "standard input", limit)
	}
	f, err := Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()
	return readOpened(ctx, f, limit)
}

// Open is [os.Open], except that a FIFO without a writer is empty instead of blocking.
func Open(path string) (*os.File, error) {
	if !IsPipe(path) {
		return os.Open(path)
	}
	fd, err := unix.Open(path, unix.O_RDONLY|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: path, Err: err}
	}
	for end := time.Now().Add(writerWait); time.Now().Before(end); {
		if n, _ := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, 100); n > 0 {
			break
		}
	}
	return os.NewFile(uintptr(fd), path), nil
}

// IsPipe reports whether a path leads to a pipe or a FIFO.
func IsPipe(path string) bool {
	st, err := os.Stat(path)
	return err == nil && st.Mode()&fs.ModeNamedPipe != 0
}

// ReadAll reads the rest of an open file, which must not be longer than limit bytes.
func ReadAll(f *os.File, limit int64) ([]byte, error) {
	return readOpened(context.Background(), f, limit)
}

func readOpened(ctx context.Context, f *os.File, limit int64) ([]byte, error) {
	st, err := f.Stat()
	if err != nil {
		return nil, err
	}
	if st.Mode().IsRegular() {
		return readBounded(f, f.Name(), limit)
	}
	text, err := readStream(ctx, f, f.Name(), limit)
	if err == nil && len(text) == 0 && st.Mode()&fs.ModeNamedPipe != 0 {
		err = readError(f.Name(), errors.New("nothing was written to the pipe"))
	}
	return text, err
}

// readStream reads in a goroutine, since a read of standard input cannot be interrupted.
func readStream(ctx context.Context, r io.Reader, name string, limit int64) ([]byte, error) {
	var text []byte
	done := make(chan error, 1)
	go func() {
		var err error
		text, err = readBounded(r, name, limit)
		done <- err
	}()
	select {
	case err := <-done:
		return text, err
	case <-ctx.Done():
		return nil, readError(name, ctx.Err())
	case <-time.After(pipeWait):
		return nil, readError(name, fmt.Errorf("the input did not end within %v", pipeWait))
	}
}

func readBounded(r io.Reader, name string, limit int64) ([]byte, error) {
	text, err := io.ReadAll(io.LimitReader(r, limit+1))
	if err != nil {
		return nil, err
	}
	if int64(len(text)) > limit {
		return nil, tooLarge(name, limit)
	}
	return text, nil
}

// Check applies a limit to files that a library is about to read by their names. It leaves missing and
// unreadable files to the library. It passes pipes too, since they can be read only once.
func Check(limit int64, paths ...string) error {
	for _, path := range paths {
		if IsPipe(path) {
			continue
		}
		if _, err := ReadFile(path, limit); errors.Is(err, ErrTooLarge) {
			return err
		}
	}
	return nil
}

// SecretMode returns the permissions by which a secret file is judged. A kubelet mounts a Secret read-only
// and for its pod alone, by default with mode 0644, so the read bits of group and others do not count there.
func SecretMode(path string, st fs.FileInfo) fs.FileMode {
	if platform.InPod() && platform.OnReadOnlyMount(path) {
		return st.Mode().Perm() &^ 0o044
	}
	return st.Mode().Perm()
}
