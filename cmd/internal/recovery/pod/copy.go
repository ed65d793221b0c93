package pod

import (
	"errors"
	"io"
	"os"
	"path/filepath"

	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

// copySelf stands in for cp, which the image lacks. A rename replaces a copy that is running.
func copySelf(c *session.Session, dir string) error {
	own, err := os.Executable()
	if err != nil {
		return err
	}
	from, err := os.Open(own)
	if err != nil {
		return err
	}
	defer func() { _ = from.Close() }() // it was only read
	path := filepath.Join(dir, "steward")
	to, err := os.OpenFile(path+".part", os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o755) //nolint:gosec // a program
	if errors.Is(err, os.ErrNotExist) {
		return fail.Hint(err, hint.Plain("mount a volume there, which etcd's container mounts too"))
	}
	if err != nil {
		return err
	}
	_, err = io.Copy(to, from)
	err = errors.Join(err, to.Sync(), to.Close())
	if err == nil {
		err = os.Rename(to.Name(), path)
	}
	if err == nil {
		c.Note("copied to %s", path)
	}
	return err
}
