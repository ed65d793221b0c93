package cmdline

import (
	"errors"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"

	"etcd-steward/internal/host/conf"
)

// Launch is a command line with its environment.
type Launch struct {
	conf.Given
	depth int
}

// text returns the command line.
func (l Launch) text() string {
	all := make([]string, 0, len(l.Args))
	for _, a := range l.Args {
		all = append(all, a.Text)
	}
	return strings.Join(all, " ")
}

// Mount makes a file or directory of the machine visible to a process under another name.
type Mount struct{ Host, Inside string }

// Process is a program that a command line runs, and how it sees the machine.
type Process struct {
	Program string // etcd, kube-apiserver
	// Path is the program as the command line names it.
	Path string
	// Launch has the arguments without the program.
	Launch Launch
	// Before are the command lines that run before it.
	Before [][]conf.Argument
	// Files are the files that were read to find out all this, the weakest first.
	Files []string
	// Written are the files that every start writes.
	Written []string
	// Unclear is the error of a file that may hold any setting.
	Unclear error
	// ReadOnly is why steward does not change its settings; "" if it can.
	ReadOnly string
	// Fixed reports that flags are in a script or a shell's words, where none can be appended.
	Fixed bool

	Container bool
	Image     string
	Mounts    []Mount
	Network   string            // "host", or another one
	Ports     map[string]string // of the machine, by the container's
	// PlainFiles are environment files that a container runtime reads.
	PlainFiles []string
	// ComposeService tells the programs apart if a compose file runs several.
	ComposeService string
}

// AddFiles adds files that were read. It does not change other processes that share the list.
func (p *Process) AddFiles(files ...string) {
	for _, file := range files {
		if !slices.Contains(p.Files, file) {
			p.Files = append(p.Files[:len(p.Files):len(p.Files)], file)
		}
	}
}

// Resolver follows command lines.
type Resolver struct {
	conf.Tree
	// Report is called for each file that cannot be read.
	Report func(file string, err error)
}

// maxLaunches bounds how many programs start each other.
const maxLaunches = 12

var errEndless = errors.New("too many programs start each other")

// programs are the programs that Follow finds.
var programs = map[string]bool{
	"etcd": true, "kube-apiserver": true, "kube-controller-manager": true,
	"kube-scheduler": true, "kubelet": true,
}

// IsProgram reports whether Follow finds a program of that name.
func IsProgram(name string) bool { return programs[name] }

// versioned matches names such as etcd2, etcd-3.5 and etcd-v3.5.9.
var versioned = regexp.MustCompile(`^etcd-?(v?[0-9][0-9.]*)$`)

// ProgramOf returns the program that a file's name stands for.
func ProgramOf(file string) string {
	name := path.Base(file)
	if versioned.MatchString(name) {
		return "etcd"
	}
	return name
}

// Follow returns the etcds and Kubernetes programs that a command line runs. p describes the process so far.
func (r Resolver) Follow(p Process, l Launch) ([]Process, error) {
	if l.depth > maxLaunches {
		return nil, errEndless
	}
	if len(l.Args) == 0 {
		return nil, nil
	}
	l.depth++
	first, rest := l.Args[0], l.Args[1:]
	if first.Unclear != "" {
		return nil, aboutEtcd(l.text(), errors.New("the program depends on "+first.Unclear))
	}
	program := ProgramOf(first.Text)
	l.Args = rest
	switch {
	case runtimes[program]:
		return r.followClient(p, l, program)
	case program == "docker-compose" || program == "podman-compose":
		return r.followCompose(p, l, program)
	case program == "rkt":
		return r.followRkt(p, l)
	case program == "env":
		return r.followEnv(p, l)
	case shells[program]:
		return r.followShell(p, l, first)
	case program == "start-stop-daemon":
		return r.followDaemon(p, l)
	case program == "busybox" && len(rest) > 0:
		return r.Follow(p, l)
	case program == "hyperkube" && len(rest) > 0:
		if name := "kube-" + rest[0].Text; programs[name] {
			l.Args = slices.Clone(rest)
			l.Args[0].Text = name
		}
		return r.Follow(p, l)
	}
	if by, ok := wrappers[program]; ok {
		return r.followWrapper(p, l, program, by)
	}
	s := r.findScript(&p, l, first.Text)
	if s.isShell {
		p.addSeen(r.Tree, s.file)
		first.Text = s.file
		return r.followScript(p, l, s.text, s.file, append([]conf.Argument{first}, rest...))
	}
	if err := r.checkForeign(&p, l, program, s); err != nil {
		return nil, err
	}
	if strings.HasSuffix(program, "etcd-wrapper") {
		return []Process{coreOS(p, l)}, nil
	}
	if !programs[program] {
		return nil, checkUnknown(first.Text, rest)
	}
	if len(rest) > 0 && slices.Contains(questions, rest[0].Text) {
		return nil, nil
	}
	p.Program, p.Path, p.Launch = program, first.Text, l
	return []Process{p}, nil
}

// questions are arguments with which a program only prints something.
var questions = []string{"--version", "-version", "version", "--help", "-h"}

// errUnknownProgram is returned for an unknown program that seems to run etcd.
var errUnknownProgram = errors.New("unknown program")

// readers are programs that take etcd's command line for a text.
var readers = []string{"pgrep", "pkill", "grep", "egrep", "ps", "logger", "systemctl", "sed", "awk"}

func checkUnknown(program string, args []conf.Argument) error {
	if slices.Contains(readers, path.Base(program)) ||
		!HasEtcdFlags(Launch{Given: conf.Given{Args: args}}.text()) {
		return nil
	}
	return &EtcdError{fmt.Errorf("%w %s", errUnknownProgram, program)}
}

// below returns the part of a path below a directory.
func below(dir, name string) (rest string, ok bool) {
	if name == dir {
		return "", true
	}
	return strings.CutPrefix(name, strings.TrimSuffix(dir, "/")+"/")
}

// Outside translates a path of the process to the machine. ok is false for a file inside the container.
func (p *Process) Outside(name string) (outside string, ok bool) {
	name = path.Clean(name)
	if !p.Container {
		return name, true
	}
	best := Mount{}
	for _, m := range p.Mounts {
		if rest, in := below(m.Inside, name); in && len(m.Inside) >= len(best.Inside) {
			best, outside, ok = m, path.Join(m.Host, rest), true
		}
	}
	return outside, ok
}

// Inside translates a path of the machine to the process. ok is false if no mount contains it.
func (p *Process) Inside(name string) (inside string, ok bool) {
	if !p.Container {
		return name, true
	}
	best := Mount{}
	for _, m := range p.Mounts {
		if rest, in := below(m.Host, name); in && len(m.Host) > len(best.Host) {
			best, inside, ok = m, path.Join(m.Inside, rest), true
		}
	}
	return inside, ok
}
