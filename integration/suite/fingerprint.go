package main

import (
	"context"
	"crypto/sha256"
	"debug/elf"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"syscall"
	"time"
)

// A fileVersion is a file at the time of its last change. Nobody can set that time, unlike the one of ls.
type fileVersion struct {
	path    string
	changed time.Time
}

// A fingerprinter describes the content of files. It reads each version once, and is not safe for
// concurrent use.
type fingerprinter struct {
	root     string
	contents map[fileVersion]string
}

// describe writes the name, the mode and the content of all that is below path. It returns the time of the
// last change among them.
func (f *fingerprinter) describe(w io.Writer, path string) time.Time {
	info, err := os.Stat(path)
	if err != nil {
		_, _ = fmt.Fprintln(w, err)
		return lastChange(path)
	}
	changed := changeTime(info)
	_, _ = fmt.Fprintf(w, "%q %v\n", path, info.Mode())
	if info.Mode().IsRegular() {
		version := fileVersion{path, changed}
		if f.contents[version] == "" {
			f.contents[version] = contentID(path)
		}
		_, _ = fmt.Fprintln(w, info.Size(), f.contents[version])
		if isWithin(path, filepath.Join(f.root, "bin")) {
			return info.ModTime() // tests make hard links to programs, which count as changes
		}
		return changed
	}
	entries, err := os.ReadDir(path)
	_, _ = fmt.Fprintln(w, err)
	for _, entry := range entries {
		if path == f.root && (entry.Name() == "bin" || entry.Name() == ".git") {
			continue
		}
		changed = later(changed, f.describe(w, filepath.Join(path, entry.Name())))
	}
	return changed
}

// lastChange returns the last time at which a missing file can have been removed.
func lastChange(path string) time.Time {
	info, err := os.Stat(path)
	if err != nil {
		return lastChange(filepath.Dir(path))
	}
	return changeTime(info)
}

func changeTime(info os.FileInfo) time.Time {
	return time.Unix(info.Sys().(*syscall.Stat_t).Ctim.Unix())
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// contentID returns a hash of the file. The test programs have gigabytes together, so it takes the one that
// Go has put into them.
func contentID(path string) string {
	file, err := os.Open(path)
	if err != nil {
		return err.Error()
	}
	defer func() { _ = file.Close() }()
	id := goContentID(file)
	if id != "" {
		return id
	}
	hash := sha256.New()
	_, err = io.Copy(hash, file)
	return fmt.Sprintf("%x %v", hash.Sum(nil), err)
}

// buildID matches that of a Go program. Its last part is the hash of the program, and stays the same after
// a change to code that the linker leaves out (see buildid.go in the source of the go command).
var buildID = regexp.MustCompile(`(?:[\w-]{20}/){3}([\w-]{20})`)

func goContentID(file io.ReaderAt) string {
	program, err := elf.NewFile(file)
	if err != nil {
		return ""
	}
	section := program.Section(".note.go.buildid")
	if section == nil {
		return ""
	}
	note, _ := section.Data()
	match := buildID.FindSubmatch(note)
	if match == nil {
		return ""
	}
	return string(match[1])
}

// inherited matches the variables that count for every test, since a child process may read them.
var inherited = regexp.MustCompile(`^((STEWARD_|ETCD|AWS_|KUBE|GO|CGO_|LC_)\w*|CI|PATH|HOME|TMPDIR|TZ|LANG)=`)

// describeHost writes what any test may depend on: the user, the kernel, the installed programs, and the
// scripts that install further ones.
func (f *fingerprinter) describeHost(w io.Writer) {
	kernel, _ := os.ReadFile("/proc/version")
	_, _ = fmt.Fprintln(w, os.Geteuid(), os.Getegid(), runtime.GOMAXPROCS(0), string(kernel))
	for _, variable := range slices.Sorted(slices.Values(os.Environ())) {
		if inherited.MatchString(variable) {
			_, _ = fmt.Fprintf(w, "%q\n", variable)
		}
	}
	for _, dir := range filepath.SplitList(os.Getenv("PATH")) {
		if !filepath.IsAbs(dir) || isWithin(dir, f.root) {
			continue // its files change with each build, and count for the tests that use them
		}
		entries, _ := os.ReadDir(dir)
		for _, entry := range entries {
			info, err := os.Stat(filepath.Join(dir, entry.Name()))
			if err == nil {
				_, _ = fmt.Fprintln(w, entry.Name(), info.Size(), info.ModTime().UnixNano())
			}
		}
	}
	f.describe(w, "/var/lib/dpkg/status")
	f.describe(w, filepath.Join(f.root, "integration/setup"))
	f.describe(w, filepath.Join(f.root, "integration/tools"))
}

// trackedFiles returns the names that git tracks, or "" outside a clone.
func trackedFiles(ctx context.Context) string {
	names, _ := exec.CommandContext(ctx, "git", "ls-files").Output()
	return string(names)
}
