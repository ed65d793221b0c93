package rootdir

import (
	"errors"
	"io/fs"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// CheckWritable returns an error if this user can neither write to a directory nor create it. It changes
// nothing.
func CheckWritable(dir string) error {
	for at := filepath.Clean(dir); ; at = filepath.Dir(at) {
		err := unix.Faccessat(unix.AT_FDCWD, at+"/", unix.W_OK|unix.X_OK, unix.AT_EACCESS)
		if err == nil {
			return nil
		}
		if !errors.Is(err, fs.ErrNotExist) || at == filepath.Dir(at) {
			return &fs.PathError{Op: "write to", Path: dir, Err: err}
		}
	}
}

// CheckCreatable returns an error if this user can neither read a file nor create it. It changes nothing.
func CheckCreatable(file string) error {
	if unix.Faccessat(unix.AT_FDCWD, file, unix.R_OK, unix.AT_EACCESS) == nil {
		return nil
	}
	return CheckWritable(filepath.Dir(file))
}
