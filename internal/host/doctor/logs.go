package doctor

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"time"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/rootdir"
)

// DefaultLines is how many of a journal's last lines are read by default.
const DefaultLines = 100_000

// nameLog helps when a log is not where it is expected.
var nameLog = hint.F("name the log to read: {steward doctor LOGFILE}, or {steward doctor -u UNIT}")

// Log is a log, and what doctor found in it.
type Log struct {
	Name string `json:"log"`
	*Report
}

// ReadFile reads a file, or standard input if path is "-". With an error, the log has the findings so far.
func ReadFile(ctx context.Context, path string, stdin io.Reader) (Log, error) {
	if path == "-" {
		return examineStream(ctx, path, stdin)
	}
	return examine(ctx, path, func(to io.Writer) error {
		f, err := os.Open(path)
		if err != nil {
			return fail.New(fail.Usage, fmt.Errorf("open the log: %w", err),
				hint.F("to read the log of this machine's etcd: {steward doctor}"))
		}
		defer func() { _ = f.Close() }()
		if st, err := f.Stat(); err == nil && st.IsDir() {
			return fail.New(fail.Usage, fmt.Errorf("%s is a directory", path), "name a file in it")
		}
		return copyText(to, path, f, sizeMax)
	})
}

// ErrNotJournal is returned when a number of lines is asked of a log that is not a journal.
var ErrNotJournal = errors.New("--lines applies to journals only; files are read whole")

// ReadOwn reads the log of an etcd of this machine, wherever it is kept. lines is for journals; 0 is the default.
func ReadOwn(ctx context.Context, m *host.Machine, etcd string, lines int) (Log, error) {
	e, err := m.Named(etcd)
	switch {
	case err != nil && len(m.Etcds) > 0, m.NoEtcd() != nil: // the error has its own hint
		return Log{}, err
	case err != nil && m.Owner != nil && m.Owner.Unit != "": // etcd runs inside the distribution's service
		return ReadJournal(ctx, m.Owner.Unit, lines)
	case err != nil:
		return Log{}, fail.Hint(err, nameLog)
	}
	paths := m.Logs(e)
	switch {
	case len(paths) > 0 && lines > 0:
		return Log{}, ErrNotJournal
	case len(paths) == 0 && e.Kind == host.Unit:
		return ReadJournal(ctx, e.Unit, lines)
	}
	var log Log
	err = readFiles(e, paths, func(in io.Reader) (err error) {
		log, err = examineStream(ctx, paths[len(paths)-1], in)
		return err
	})
	return log, err
}

// LinesSince calls visit for each line that an etcd of this machine has logged since a time.
func LinesSince(ctx context.Context, m *host.Machine, e *host.Workload, since time.Time,
	visit func(line []byte),
) error {
	read := func(in io.Reader) error {
		return Lines(ctx, in, func(text []byte, at time.Time) {
			if !at.Before(since) {
				visit(text)
			}
		})
	}
	paths := m.Logs(e)
	if len(paths) == 0 && e.Kind == host.Unit {
		return readJournal(ctx, e.Unit, read, "--output", "short-iso-precise", "--since",
			"@"+strconv.FormatInt(max(0, since.Unix()), 10))
	}
	return readFiles(e, paths, read)
}

// readFiles passes the log files of an etcd to read, as one stream.
func readFiles(e *host.Workload, paths []string, read func(io.Reader) error) error {
	switch {
	case len(paths) > 0:
	case e.Kind == host.Container:
		return fail.Hint(fmt.Errorf("%s keeps the log of %s", e.Runtime, e.Name),
			hint.F("{%s logs %s} 2>&1 | {steward doctor -}", e.Runtime, e.Name))
	default:
		return fail.Hint(fmt.Errorf("the kubelet has no log of pod %s", e.Name), nameLog)
	}
	var all []io.Reader
	for i, path := range paths {
		f, err := rootdir.Open(path)
		if errors.Is(err, os.ErrNotExist) && i < len(paths)-1 {
			continue // the kubelet has just removed the log of an earlier container
		} else if err != nil {
			return fail.Hint(fmt.Errorf("open the log of %s: %w", e.Name, err), nameLog)
		}
		defer func() { _ = f.Close() }()
		all = append(all, f)
	}
	return read(io.MultiReader(all...))
}

// ReadJournal reads the last lines of a unit's journal.
func ReadJournal(ctx context.Context, unit string, lines int) (log Log, err error) {
	if lines == 0 {
		lines = DefaultLines
	}
	err = readJournal(ctx, unit, func(in io.Reader) (err error) {
		log, err = examineStream(ctx, "journal of "+unit, in)
		if err != nil && log.Report != nil && log.Lines <= 1 && errors.Is(err, log.Inconclusive()) {
			return nil // journalctl's own error says more
		}
		return err
	}, "--output", "short-iso", "--lines", strconv.Itoa(lines))
	switch {
	case err != nil:
		return Log{}, err
	case log.Lines <= 1: // journalctl reports an empty journal in one line, and succeeds
		return Log{}, fail.Hint(fmt.Errorf("the journal has no entries of unit %s", unit), nameLog)
	}
	return log, nil
}

// readJournal passes the output of journalctl for a unit to read.
func readJournal(ctx context.Context, unit string, read func(io.Reader) error, args ...string) error {
	cmd := exec.CommandContext(ctx, "journalctl", append([]string{"--unit", unit, "--no-pager"}, args...)...)
	cmd.WaitDelay = 5 * time.Second
	var complaint strings.Builder
	cmd.Stderr = &limitedBuffer{&complaint, 4 << 10}
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return fail.Hint(fmt.Errorf("read the journal: %w", err), nameLog)
	}
	readErr := read(out)
	if readErr != nil {
		_ = cmd.Process.Kill()
	}
	if err := cmd.Wait(); readErr == nil && err != nil {
		return fail.Hint(fmt.Errorf("read the journal of %s: journalctl: %w: %s", unit, err,
			strings.TrimSpace(complaint.String())), nameLog)
	}
	return readErr
}

// limitedBuffer keeps the beginning of what is written.
type limitedBuffer struct {
	to   *strings.Builder
	left int
}

func (l *limitedBuffer) Write(p []byte) (int, error) {
	n := min(len(p), l.left)
	l.to.Write(p[:n])
	l.left -= n
	return len(p), nil
}
