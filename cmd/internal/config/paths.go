package config

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"etcd-steward/internal/rootdir"
)

// Absolute returns a store from a flag or a variable in a form that is valid in any working directory. URLs,
// even malformed ones, and the names of copies are unchanged.
func (c stores) Absolute(text string) (string, error) {
	if text == "" || filepath.IsAbs(text) || len(c.Copies) > 0 && copyName.MatchString(text) {
		return text, nil
	}
	if path := relativeFileURL(text); path != "" {
		return c.absolutePath(path)
	}
	switch first, rest, _ := strings.Cut(text, "/"); {
	case isAnchor(first):
	case strings.Contains(first, ":"):
		return text, nil
	// s3//b, s3/b, a flag in place of the value, or a variable that no shell has expanded
	case strings.HasPrefix(rest, "/"), rest != "" && strings.EqualFold(first, "s3"),
		strings.ContainsAny(text[:1], "-$\"' \t\n"):
		// The text is not repeated: it may have a password.
		return "", errors.New("ambiguous store: want s3://bucket/prefix, or a path that begins with / or ./")
	}
	return c.absolutePath(text)
}

// isAnchor reports whether the first element of a path rules out a host or a bucket.
func isAnchor(first string) bool { return first == "." || first == ".." || first == "~" }

// relativeFileURL returns the path of file:x or file://./x; "" for any other text. That includes
// file://var/x, which more likely lacks a slash.
func relativeFileURL(text string) string {
	u, err := url.Parse(text)
	switch {
	case err != nil, u.Scheme != "file", u.User != nil, strings.ContainsAny(text, "?#"):
		return ""
	case isAnchor(u.Host):
		return u.Host + u.Path
	}
	path, _ := url.PathUnescape(u.Opaque)
	return path
}

// absolutePath also expands ~, which shells leave unchanged in --flag=~/x.
func (c *Config) absolutePath(path string) (string, error) {
	first, rest, _ := strings.Cut(path, "/")
	switch home, _ := c.lookup("HOME"); {
	case path == "":
		return "", errors.New("empty path")
	case first == "~" && !filepath.IsAbs(home):
		return "", errors.New("cannot expand ~: HOME is not set")
	case first == "~":
		return filepath.Join(home, rest), nil
	case strings.HasPrefix(first, "~"):
		return "", fmt.Errorf("cannot expand %s: want an absolute path", first)
	case filepath.IsAbs(path), filepath.IsLocal(path):
		return filepath.Abs(path)
	}
	// filepath.Abs starts from $PWD. After a symbolic link, its parent is not the one that mkdir ../x uses.
	dir, err := syscall.Getwd()
	return filepath.Join(dir, path), os.NewSyscallError("getwd", err)
}

// flagValue returns a flag's value, with the paths of the store and the signing key made absolute. Relative
// paths in the file stay errors: its readers have different working directories and homes.
func (r *resolver) flagValue(f Flag) (string, error) {
	if f.Field == "trust.key_file" {
		return r.absolutePath(f.Value)
	}
	if f.Field != "store" {
		return f.Value, nil
	}
	abs, err := r.Stores().Absolute(f.Value)
	first, _, _ := strings.Cut(f.Value, "/")
	if err != nil || abs == f.Value || isAnchor(first) || relativeFileURL(f.Value) != "" {
		return abs, err
	}
	for _, other := range r.opts.Flags {
		if strings.HasPrefix(other.Field, "azure.") {
			return "", fmt.Errorf("ambiguous store with %s: want az://%s or ./%[2]s", other.Name, f.Value)
		}
		if strings.HasPrefix(other.Field, "s3.") {
			return "", fmt.Errorf("ambiguous store with %s: want s3://%s or ./%[2]s", other.Name, f.Value)
		}
	}
	return abs, nil
}

// statePath returns the path of a directory that must outlive a restart.
func (c *Config) statePath(name string) string {
	return choosePath(c.serviceDir("STATE_DIRECTORY"), stateDir, name,
		c.userFile("XDG_STATE_HOME", ".local/state", name))
}

// choosePath returns name in systemd's directory if there is one, or else in the machine's. An ordinary user
// who cannot write there gets the personal path.
func choosePath(service, machine, name, personal string) string {
	path := filepath.Join(cmp.Or(service, machine), name)
	if service != "" || personal == "" || os.Geteuid() == 0 || rootdir.CheckWritable(path) == nil {
		return path
	}
	return personal
}
