package lab

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
)

// root is found when a process starts: tests start in their package's directory, and some leave it.
var root, errRoot = findRoot()

func findRoot() (string, error) {
	dir, err := os.Getwd()
	for ; err == nil; dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "go.mod")); err == nil {
			return dir, nil
		}
		if dir == filepath.Dir(dir) {
			return "", errors.New("this process was not started in the repository")
		}
	}
	return "", err
}

// Path returns the absolute path of a file or directory of the repository, such as "docs/README.md". A change
// to it, or to anything below it, makes the test run again. The process must have been started in the
// repository.
func Path(name string) string {
	if errRoot != nil {
		panic(errRoot)
	}
	return declareInput(filepath.Join(root, name))
}

// Root returns the repository's top directory. The test then runs again after every change, so prefer Path.
func Root() string { return Path(".") }

// Built returns the path of steward or stewardd: in the directory STEWARD_PROGRAMS, which the Makefile sets,
// or else as `make build` left it.
func Built(name string) string {
	dir := cmp.Or(os.Getenv("STEWARD_PROGRAMS"), filepath.Join(root, "bin"))
	return declareInput(filepath.Join(dir, name))
}

// BuiltDir returns the directory of both programs.
func BuiltDir() string {
	Built("stewardd")
	return filepath.Dir(Built("steward"))
}

// declareInput visits all that is below path, and returns path. Go's test cache and integration/suite see
// only the files that the test's own process visits, and would miss those that it passes to a child.
func declareInput(path string) string {
	if !testing.Testing() {
		return path
	}
	_ = filepath.WalkDir(path, func(below string, entry fs.DirEntry, _ error) error {
		generated := below == filepath.Join(root, "bin") || below == filepath.Join(root, ".git")
		if generated && entry != nil && entry.IsDir() {
			return fs.SkipDir
		}
		return nil
	})
	return path
}
