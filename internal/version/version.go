// Package version identifies this build of etcd-steward. The Makefile sets its values with the linker.
// Other builds take them from the stamp that Go reads from git.
package version

import (
	"fmt"
	"runtime"
	"runtime/debug"
	"strings"
)

const (
	noVersion = "devel"
	noCommit  = "unknown"
)

// Version and Commit are set by the linker.
var (
	Version = noVersion
	Commit  = noCommit
)

// Info describes a build.
type Info struct {
	Version string `json:"version"`
	Commit  string `json:"commit"`
	Go      string `json:"go"`
	Etcd    string `json:"etcd_libraries"`
	OS      string `json:"platform"`
}

// Get returns the description of this build.
func Get() Info {
	i := Info{Version: Version, Commit: Commit, Go: runtime.Version(), OS: runtime.GOOS + "/" +
		runtime.GOARCH}
	if b, ok := debug.ReadBuildInfo(); ok {
		i = i.withStamp(b)
		for _, d := range b.Deps {
			if d.Path == "go.etcd.io/etcd/server/v3" {
				i.Etcd = d.Version
			}
		}
	}
	return i
}

// withStamp fills in what the linker has not set, in the Makefile's form: a tag, or else a short commit.
func (i Info) withStamp(b *debug.BuildInfo) Info {
	var commit, dirty string
	for _, s := range b.Settings {
		switch {
		case s.Key == "vcs.revision":
			commit = fmt.Sprintf("%.12s", s.Value)
		case s.Key == "vcs.modified" && s.Value == "true":
			dirty = "-dirty"
		}
	}
	if i.Commit == noCommit && commit != "" {
		i.Commit = commit
	}
	name := strings.TrimSuffix(b.Main.Version, "+dirty")
	if !strings.HasPrefix(name, "v") || commit != "" && strings.HasSuffix(name, commit) { // not a tag
		name = fmt.Sprintf("%.8s", commit)
	}
	if i.Version == noVersion && name != "" {
		i.Version = name + dirty
	}
	return i
}

// String returns one line for people.
func (i Info) String() string {
	return fmt.Sprintf("etcd-steward %s (commit %s, etcd libraries %s, %s, %s)", i.Version, i.Commit, i.Etcd,
		i.Go, i.OS)
}
