package survivor

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
)

// Boot starts etcd in quarantine on a disposable data directory, as a cluster of one, and stops it once it
// has committed a request. It uses the first of o.Programs that runs, or else o.Own, and returns its version.
// The directory must be called "data", and its parent must be private: it gets etcd's sockets and log.
func Boot(ctx context.Context, o Options, dataDir, member string) (version string, err error) {
	dir, name := filepath.Split(dataDir)
	if name != copyName {
		return "", fmt.Errorf("boot %s: the directory is not called %q", dataDir, copyName)
	}
	e, err := findEngine(ctx, o, "")
	if err != nil {
		return "", err
	}
	log, err := os.Create(filepath.Join(dir, "etcd.log"))
	if err != nil {
		return "", err
	}
	defer func() { _ = log.Close() }()
	if err := e.force(ctx, dir, member, log); err != nil {
		text, _ := os.ReadFile(log.Name())
		return "", fmt.Errorf("%w: %.300s", err, lastWords(text))
	}
	return e.version.String(), nil
}

// fatalLine matches the lines that a stack trace or the usage follows.
var fatalLine = regexp.MustCompile(`^panic: |"level":"fatal"|^invalid value |^flag provided but not defined`)

// lastWords returns the line of etcd's log that says why it ended.
func lastWords(log []byte) (last []byte) {
	for line := range bytes.Lines(log) {
		if line = bytes.TrimSpace(line); len(line) > 0 {
			last = line
		}
		if fatalLine.Match(line) {
			break
		}
	}
	return last
}
