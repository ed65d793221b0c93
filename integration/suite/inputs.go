package main

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// sources is the input that stands for the whole repository without bin.
const sources = "."

// inputs are what the process of a job has used, beside the host.
type inputs struct {
	// Files are paths within the repository. A directory counts with all that is below it.
	Files     []string
	Variables []string
}

// sourceReaders are programs that find the sources by themselves.
var sourceReaders = []string{"go", "git", "make"}

// findInputs reads the log that -test.testlogfile writes. Starting a program appears there as opening it.
//
// The log lacks what child processes read. A child can learn of a file in three ways, and each counts:
// lab.Path visits what it returns, the package's directory is the child's too, and so are paths that lead
// upwards from there.
func findInputs(root string, p *testPackage, testLog string) inputs {
	files := map[string]bool{}
	variables := map[string]bool{}
	for _, path := range pathsOfChildren(p) {
		files[inputFor(root, path)] = true
	}
	dir := p.Dir
	for line := range strings.Lines(testLog) {
		operation, name, _ := strings.Cut(strings.TrimSuffix(line, "\n"), " ")
		path := filepath.Clean(name)
		if !filepath.IsAbs(name) {
			path = filepath.Join(dir, name)
		}
		switch operation {
		case "getenv":
			variables[name] = true
		case "chdir":
			dir = path
		case "open":
			if filepath.IsAbs(name) && slices.Contains(sourceReaders, filepath.Base(name)) {
				files[sources] = true
			}
			files[inputFor(root, path)] = true
		case "stat":
			// Resolving a path inspects every directory above it, without reading any.
			if !isWithin(p.Dir, path) && !isAboveProgram(root, path) {
				files[inputFor(root, path)] = true
			}
		}
	}
	delete(files, "")
	return inputs{Files: outermost(files), Variables: slices.Sorted(maps.Keys(variables))}
}

func pathsOfChildren(p *testPackage) []string {
	paths := []string{filepath.Join(p.Dir, "testdata")}
	entries, _ := os.ReadDir(p.Dir)
	for _, entry := range entries {
		if !entry.IsDir() {
			paths = append(paths, filepath.Join(p.Dir, entry.Name()))
		}
	}
	for _, upward := range p.upwardPaths {
		path := filepath.Join(p.Dir, upward)
		for strings.Contains(path, "*") {
			path = filepath.Dir(path)
		}
		paths = append(paths, path)
	}
	return paths
}

// inputFor returns the input that covers an absolute path, or "" if the path is not the repository's.
func inputFor(root, path string) string {
	if !isWithin(path, root) {
		return ""
	}
	name, _ := filepath.Rel(root, path)
	switch {
	case isWithin(name, "bin/tools"), isWithin(name, "bin/programs"), isWithin(name, "bin/tests"):
		return name
	case isWithin(name, "bin"), isWithin(name, ".git"):
		// These follow from the sources, but have the ID of the commit, which changes no outcome.
		return sources
	}
	return name
}

func isAboveProgram(root, path string) bool {
	if !isWithin(path, filepath.Join(root, "bin")) {
		return false
	}
	info, err := os.Stat(path)
	return err == nil && info.IsDir()
}

func isWithin(path, dir string) bool { return path == dir || strings.HasPrefix(path, dir+"/") }

// outermost returns the inputs that no other one covers.
func outermost(files map[string]bool) (kept []string) {
	for _, name := range slices.Sorted(maps.Keys(files)) {
		covered := files[sources] && name != sources && !isWithin(name, "bin")
		for dir := filepath.Dir(name); dir != sources; dir = filepath.Dir(dir) {
			covered = covered || files[dir]
		}
		if !covered {
			kept = append(kept, name)
		}
	}
	return kept
}
