package remote

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

// The errors of [Dial] that its caller can collect for several hosts.
var (
	// ErrUnreachable means that ssh could not log in. The host may be dead, or only silent.
	ErrUnreachable  = errors.New("ssh cannot log in")
	ErrNoSteward    = errors.New("steward is not installed")
	ErrOlderRelease = errors.New("an older steward, which cannot work with this one, is installed")
	ErrNewerRelease = errors.New("a newer steward, which cannot work with this one, is installed")
)

// passwordPrompt is what sudo prints before it reads a password. The script adds a newline.
const passwordPrompt = "steward: sudo needs a password" //nolint:gosec // a prompt

// startPrefix precedes the words with which the script runs steward as root.
const startPrefix = "steward: starts "

// script starts the agent as root. sudo's own PATH often lacks /usr/local/bin. It is quoted for any login
// shell, so it has no single quote, backslash or line break.
const script = `sh -c 'p=$(command -v steward || echo /usr/local/bin/steward); [ -x "$p" ] || exit 111; ` +
	`s="sudo "; [ "$(id -u)" != 0 ] || s=; echo "` + startPrefix + `$s$p" >&2; ` +
	`[ -n "$s" ] || exec "$p" ` + AgentName + `; n=$(echo; echo .); ` +
	`exec sudo -S -p "` + passwordPrompt + `${n%.}" "$p" ` + AgentName + `'`

// The exit codes of the script, of steward for an unknown command, and of ssh itself.
const (
	exitNoSteward = 111
	exitUsage     = int(fail.Usage)
	exitSSH       = 255
)

// endsWithin is how long an agent gets to end its step in order, before ssh is killed.
const endsWithin = 20 * time.Second

// destination matches what a person can name: a host of their ssh configuration, with a user or as a URL.
var destination = regexp.MustCompile(`^[a-zA-Z0-9_\[][a-zA-Z0-9._@:%/\[\]-]{0,254}$`)

// withPort matches HOST:PORT, which ssh takes for the name of a host.
var withPort = regexp.MustCompile(`^([^/]*@)?([^:/]+|\[.+\]):\d+$`)

// CheckName returns an error for a host that ssh could take for an option, or pass to a shell.
func CheckName(name string) error {
	if !destination.MatchString(name) {
		return fmt.Errorf("%q is no host: want HOST or USER@HOST, as for ssh", name)
	}
	return nil
}

// Options are those of all connections of a run.
type Options struct {
	Person Person
	// Flags are the shared ones of the person's command. Attended says that they can be asked.
	Flags    session.Shared
	Attended bool
}

// Dial starts the agent on a host. ssh asks on the terminal for what it needs, so dial one host at a time.
func Dial(ctx context.Context, name string, o Options) (*Host, error) {
	err := CheckName(name)
	if err != nil {
		return nil, err
	}
	c, err := startSSH(ctx, name, o.Person)
	if err != nil {
		return nil, err
	}
	defer context.AfterFunc(ctx, c.hangUp)()
	h := &Host{
		name: name, person: o.Person, requests: &sender[request]{to: c.stdin}, replies: newScanner(c.stdout),
		hangUp: c.hangUp,
	}
	err = awaitGreeting(h.replies)
	if err != nil {
		c.hangUp()
		return nil, cmp.Or(ctx.Err(), c.explain(err))
	}
	c.greeted()
	return h, h.requests.send(request{Begin: &beginning{o.Flags, o.Attended}})
}

func awaitGreeting(lines *bufio.Scanner) error {
	for lines.Scan() {
		_, number, isGreeting := strings.Cut(lines.Text(), greetingPrefix)
		switch theirs, err := strconv.Atoi(number); {
		case !isGreeting:
		case err != nil, theirs > protocol:
			return ErrNewerRelease
		case theirs < protocol:
			return ErrOlderRelease
		default:
			return nil
		}
	}
	return io.EOF
}

// A connection is a process of ssh.
type connection struct {
	name   string
	cmd    *exec.Cmd
	stdin  io.WriteCloser
	stdout io.Reader
	hangUp func()

	mu sync.Mutex
	// hasAgent ends the asking for sudo's password: from then on, that would reach the agent.
	hasAgent bool
	// said are the last lines of ssh and sudo until then. refusal is why no password was given.
	said    []string
	refusal error
	// starts are the words after startPrefix; nil if the script has not got that far.
	starts []string
}

// limits returns the options that keep a dead host from blocking the run, where the person's configuration
// has none. An ssh that cannot print its configuration gets all.
func limits(ctx context.Context, name string) (options []string) {
	cmd := exec.CommandContext(ctx, "ssh", "-G", "--", name) //nolint:gosec // checked
	cmd.WaitDelay = time.Second
	text, _ := cmd.Output() // the login reports the same error
	isSet := map[string]bool{}
	for line := range strings.Lines(string(text)) {
		setting, value, _ := strings.Cut(strings.TrimSpace(line), " ")
		isSet[setting] = value != "none" && value != "0"
	}
	// The timeout would include the login to a proxy, which can wait for a person.
	if !isSet["connecttimeout"] && !isSet["proxyjump"] && !isSet["proxycommand"] {
		options = append(options, "-o", "ConnectTimeout=15")
	}
	if !isSet["serveraliveinterval"] {
		options = append(options, "-o", "ServerAliveInterval=15")
	}
	return options
}

func startSSH(ctx context.Context, name string, person Person) (*connection, error) {
	args := slices.Concat([]string{"-T"}, limits(ctx, name), []string{"--", name, script})
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	// Hanging up ends it, so that a step is interrupted in order.
	cmd := exec.CommandContext(context.WithoutCancel(ctx), "ssh", args...) //nolint:gosec // checked
	stdin, errIn := cmd.StdinPipe()
	stdout, errOut := cmd.StdoutPipe()
	stderr, errErr := cmd.StderrPipe()
	err := errors.Join(errIn, errOut, errErr)
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return nil, fail.New(fail.Usage, fmt.Errorf("start ssh: %w", err), "install OpenSSH's client")
	}
	c := &connection{name: name, cmd: cmd, stdin: stdin, stdout: stdout}
	read := make(chan struct{})
	go func() {
		defer close(read)
		c.readMessages(ctx, stderr, person)
	}()
	c.hangUp = sync.OnceFunc(func() {
		_ = stdin.Close()
		select {
		case <-read:
		case <-time.After(endsWithin):
			_ = cmd.Process.Kill()
		}
		_ = cmd.Wait() // explain reads its exit code
	})
	return c, nil
}

func (c *connection) greeted() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.hasAgent = true
}

// endsLineAfter is the silence after which a line without a newline counts as complete.
const endsLineAfter = time.Second

// A lineEnder adds the newline that a request to the person can lack.
type lineEnder struct {
	from   io.Reader
	isOpen bool
}

func (l *lineEnder) Read(p []byte) (int, error) {
	var deadline time.Time
	if l.isOpen {
		deadline = time.Now().Add(endsLineAfter)
	}
	pipe, isPipe := l.from.(*os.File)
	if isPipe {
		_ = pipe.SetReadDeadline(deadline) // without it, the line waits for its newline
	}
	n, err := l.from.Read(p)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		n, err = copy(p, "\n"), nil
	}
	l.isOpen = n > 0 && p[n-1] != '\n'
	return n, err
}

// readMessages handles the standard error of ssh, sudo and the agent.
func (c *connection) readMessages(ctx context.Context, stderr io.Reader, person Person) {
	const keptLines = 3
	asked := false
	for lines := newScanner(&lineEnder{from: stderr}); lines.Scan(); {
		line := strings.TrimSpace(lines.Text())
		_, starts, isStart := strings.Cut(line, startPrefix)
		c.mu.Lock()
		switch {
		case isStart && c.starts == nil: // it can be read after the greeting, which has another pipe
			c.starts = strings.Fields(starts)
		case c.hasAgent:
			person.Show(c.name, line)
		case strings.HasSuffix(line, passwordPrompt):
			c.refusal = c.givePassword(ctx, person, asked)
			asked = true
		case line != "":
			person.Show(c.name, line) // the login can be waiting for what it asks
			c.said = append(c.said, line)[max(0, len(c.said)+1-keptLines):]
		}
		c.mu.Unlock()
	}
}

func (c *connection) givePassword(ctx context.Context, person Person, again bool) error {
	password, err := person.Password(ctx, c.name, again)
	if err == nil {
		_, err = io.WriteString(c.stdin, password+"\n")
	}
	if err != nil {
		_ = c.stdin.Close()
	}
	return err
}

// explain returns why a connection that has ended has started no agent.
func (c *connection) explain(cause error) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	said := strings.Join(c.said, " ")
	switch code := c.cmd.ProcessState.ExitCode(); {
	case errors.Is(cause, ErrOlderRelease), errors.Is(cause, ErrNewerRelease): // however ssh has ended
		return cause
	case c.refusal != nil:
		return c.refusal
	case code == exitSSH && withPort.MatchString(c.name):
		return fail.New(fail.Usage, fmt.Errorf("ssh takes %s for the name of a host, and cannot log in", c.name),
			"with a port, write ssh://"+c.name)
	case code == exitSSH:
		return ErrUnreachable
	case code == exitNoSteward:
		return ErrNoSteward
	case code == exitUsage:
		return ErrOlderRelease
	}
	return fail.New(fail.Usage, fmt.Errorf("cannot run steward as root on %s: %s", c.name, said),
		c.advise(said))
}

// advise returns a remedy, or a command that repeats the failure. Its -t lets sudo ask for a password.
func (c *connection) advise(said string) hint.Text {
	switch {
	case strings.Contains(said, "must have a tty"):
		return hint.Plain(`log in as root, or add "Defaults:USER !requiretty" to sudoers there`)
	case len(c.starts) == 0:
		return hint.F("this must work: {ssh -t %s true}", c.name)
	}
	return hint.F("this must work: {ssh -t %s %s version}", c.name, c.starts)
}
