package doctor

import (
	"bufio"
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"time"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/rootdir"
	"etcd-steward/internal/term"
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

// ReadOwn reads the log of an etcd of this machine, wherever it is kept. lines is for journals; 0 is the
// default.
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

// sizeMax bounds the unpacked text of one log.
const sizeMax = 4 << 30

// examine reads the log that write writes. If that fails or ctx ends, it returns the findings so far with the
// error. A log without findings that was not understood is an error too.
func examine(ctx context.Context, name string, write func(io.Writer) error) (Log, error) {
	in, out := io.Pipe()
	defer func() { _ = in.Close() }()
	// Opening or reading a silent pipe cannot be interrupted: this goroutine then ends with the process.
	go func() { _ = out.CloseWithError(write(out)) }()
	defer context.AfterFunc(ctx, func() { _ = out.CloseWithError(ctx.Err()) })()
	text := &untilError{in: in}
	r, err := Read(context.WithoutCancel(ctx), text, time.Now())
	log := Log{Name: name, Report: r}
	if err = cmp.Or(err, text.err); err != nil {
		return log, err
	}
	if err := r.Inconclusive(); err != nil {
		return log, fail.Hint(fmt.Errorf("%s %w", spoken(name), err), nameLog)
	}
	return log, nil
}

func spoken(name string) string {
	if name == "-" {
		return "standard input"
	}
	return name
}

// untilError ends at the first error as at the end of a file, and keeps the error.
type untilError struct {
	in  io.Reader
	err error
}

func (u *untilError) Read(p []byte) (int, error) {
	n, err := u.in.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		u.err, err = err, io.EOF
	}
	return n, err
}

// notText are files that people take for logs, and the programs that turn them into text.
var notText = []struct {
	offset               int
	magic, what, program string
}{
	{0, "PK\x03\x04", "a zip archive", "unzip -p"},
	{0, "\xfd7zXZ\x00", "compressed with xz", "xz -dc"},
	{0, "\x28\xb5\x2f\xfd", "compressed with zstd", "zstd -dc"},
	{4, "1AY&SY", "compressed with bzip2", "bzip2 -dc"},
	{0, "LPKSHHRH", "a journal file", "journalctl --file"},
	{16, "\xed\xda\x0c\xed", "a database, not a log", ""},
}

// copyText copies the text of a log, which log rotation may have compressed with gzip.
func copyText(to io.Writer, name string, from io.Reader, limit int64) error {
	in := bufio.NewReader(from)
	head, err := in.Peek(20)
	if bytes.HasPrefix(head, []byte("\x1f\x8b")) {
		var unpacked *gzip.Reader
		if unpacked, err = gzip.NewReader(in); err == nil {
			in = bufio.NewReader(unpacked)
			head, err = in.Peek(20)
		}
	}
	for _, f := range notText {
		if bytes.HasPrefix(head[min(f.offset, len(head)):], []byte(f.magic)) {
			next := nameLog
			if f.program != "" && name != "-" {
				next = hint.F("{%s %s} | {steward doctor -}", strings.Fields(f.program), name)
			}
			return fail.Hint(fmt.Errorf("%s is %s", spoken(name), f.what), next)
		}
	}
	if err == nil || errors.Is(err, io.EOF) {
		_, err = io.CopyN(to, in, limit+1)
	}
	switch {
	case err == nil:
		return fail.Hint(fmt.Errorf("%s has more than %s of text", spoken(name), term.Bytes(limit)),
			"pass the end of the log, as tail prints it")
	case !errors.Is(err, io.EOF):
		return fmt.Errorf("read %s: %w", spoken(name), err)
	}
	return nil
}

// examineStream is examine for a log that is open.
func examineStream(ctx context.Context, name string, in io.Reader) (Log, error) {
	return examine(ctx, name, func(to io.Writer) error { return copyText(to, name, in, sizeMax) })
}

var (
	// supervised matches a line of k0s, which names the program that has written the message.
	supervised = regexp.MustCompile(`level=\w+ msg=(".*"|\S+)(?: \w+=\S+)* component=(\S+)(?: \w+=.*)?$`)
	// distribution matches journald's tag of a program that runs etcd beside the control plane.
	distribution = regexp.MustCompile(`(?:^|\s)(?:k0s|k3s|rke2)\[\d+\]: `)
	// notOfEtcd matches the formats of the others in such a journal. Their fatal errors end etcd too.
	notOfEtcd = regexp.MustCompile(`^(?:[IWE]\d{4} \d\d:|(?:time="[^"]*" )?level=(?:debug|info|warning|error) )|` +
		`"logger":"etcd-client"`)
)

// A sharedJournal is that of a distribution, whose service also runs the control plane.
type sharedJournal struct {
	serves bool
	joined time.Time // when k0s has last added a member
}

// read leaves of a line what etcd has written. It returns false for a line of another program: a controller's
// "permission denied" says nothing about etcd. The lines of any other log stay as they are.
func (j *sharedJournal) read(l *line) bool {
	if bytes.Contains(l.text, []byte(" component=")) {
		if m := supervised.FindSubmatch(l.text); m != nil {
			return string(m[2]) == "etcd" && j.readSupervised(l, string(m[1]))
		}
	}
	head := l.text[:min(len(l.text), headMax)]
	end := bytes.Index(head, []byte("]: ")) + len("]: ")
	return end < len("]: ") || !distribution.Match(head[:end]) || !notOfEtcd.Match(head[end:])
}

func (j *sharedJournal) readSupervised(l *line, quoted string) bool {
	if message, err := strconv.Unquote(quoted); err == nil {
		l.text = []byte(message)
	}
	j.serves = containsAny(l.text, started) || j.serves && !bytes.Contains(l.text, []byte("starting an etcd server"))
	if j.serves && bytes.Contains(l.text, []byte(`"msg":"added member"`)) {
		j.joined = l.at
	}
	return true
}

// isJoining reports whether a new member is starting. k0s adds it as a voter, so a cluster of one has no
// quorum meanwhile.
func (j *sharedJournal) isJoining(l line) bool {
	return !j.joined.IsZero() && l.at.Sub(j.joined) < stopMax
}
