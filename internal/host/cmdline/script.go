package cmdline

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"

	"etcd-steward/internal/host/cmdline/shell"
	"etcd-steward/internal/host/conf"
)

var shells = map[string]bool{"sh": true, "bash": true, "dash": true, "ash": true, "ksh": true}

// IsShell reports whether a program runs shell scripts.
func IsShell(program string) bool { return shells[program] }

// maxScript is the maximum size of a script. Compiled programs are larger.
const maxScript = 256 << 10

// view is the machine's files as a process sees them. A container sees only its mounts.
type view struct {
	conf.Tree
	p *Process
}

var errInside = errors.New("the file is inside the container")

func (v view) outside(name string) (string, error) {
	if outside, ok := v.p.Outside(name); ok {
		return outside, nil
	}
	return "", errInside
}

func (v view) Read(name string) ([]byte, error) {
	outside, err := v.outside(name)
	if err != nil {
		return nil, err
	}
	return v.Tree.Read(outside)
}

func (v view) Stat(name string) (fs.FileInfo, error) {
	outside, err := v.outside(name)
	if err != nil {
		return nil, err
	}
	return v.Tree.Stat(outside)
}

func (v view) List(dir string) []string {
	outside, err := v.outside(dir)
	if err != nil {
		return nil
	}
	return v.Tree.List(outside)
}

// isScript reports whether a file begins as a script. Most of the files are programs, which need not be read
// as a whole.
func (v view) isScript(name string) bool {
	outside, err := v.outside(name)
	if err != nil {
		return false
	}
	begin, err := v.Head(outside, 2)
	return err == nil && string(begin) == "#!"
}

// addSeen adds files that the process names.
func (p *Process) addSeen(t conf.Tree, files ...string) {
	for _, file := range files {
		if outside, err := (view{t, p}).outside(file); err == nil {
			p.AddFiles(outside)
		}
	}
}

// A scriptFile is a program that is a text.
type scriptFile struct {
	text, file string
	isShell    bool // a shell reads it
}

var binDirs = []string{
	"/usr/local/sbin", "/usr/local/bin", "/usr/sbin", "/usr/bin", "/sbin", "/bin", "/opt/bin",
}

// findScript returns the script that a program is, if it is one.
func (r Resolver) findScript(p *Process, l Launch, program string) scriptFile {
	files := []string{absolute(l.Dir, program)}
	if !strings.Contains(program, "/") {
		files = nil
		for _, dir := range binDirs {
			files = append(files, path.Join(dir, program))
		}
	}
	for _, file := range files {
		st, err := view{r.Tree, p}.Stat(file)
		if err != nil || !st.Mode().IsRegular() {
			continue
		}
		if st.Size() > maxScript || !(view{r.Tree, p}).isScript(file) {
			return scriptFile{}
		}
		s, ok := r.readScript(p, l, file)
		if !ok {
			return scriptFile{}
		}
		line, _, _ := strings.Cut(s.text, "\n")
		s.isShell = slices.ContainsFunc(strings.Fields(strings.TrimPrefix(line, "#!")),
			func(word string) bool { return shells[path.Base(word)] })
		return s
	}
	return scriptFile{}
}

// interpreters are programs whose scripts are not evaluated.
var interpreters = regexp.MustCompile(`^(python[0-9.]*|perl|ruby|node|php|lua|expect|tclsh|execlineb)$`)

// startsInText matches how a script in another language starts etcd.
var startsInText = regexp.MustCompile(
	`bin/etcd[0-9]?["'\s]|["']etcd["']\s*,\s*["']-|(?m)^(exec )?etcd[ \t]+-`)

// checkForeign returns an error for a script in another language that seems to run etcd.
func (r Resolver) checkForeign(p *Process, l Launch, program string, s scriptFile) error {
	if interpreters.MatchString(program) {
		for _, a := range l.Args {
			if !strings.HasPrefix(a.Text, "-") {
				s, _ = r.readScript(p, l, a.Text)
				break
			}
		}
	}
	if s.text == "" || !startsInText.MatchString(s.text) && program != "etcd" {
		return nil
	}
	line, _, _ := strings.Cut(s.text, "\n")
	return &EtcdError{fmt.Errorf("%s is not a shell script (%s)", s.file, strings.TrimSpace(line))}
}

// followShell follows a call of a shell: with -c and a text, or with a script.
func (r Resolver) followShell(p Process, l Launch, program conf.Argument) ([]Process, error) {
	s, args, err := r.shellScript(&p, l, program)
	if err != nil {
		return nil, err
	}
	return r.followScript(p, l, s.text, s.file, args)
}

// shellScript returns the script that a shell runs with the arguments in l, and the script's $0, $1 ...
func (r Resolver) shellScript(p *Process, l Launch, program conf.Argument) (s scriptFile,
	args []conf.Argument, err error,
) {
	args, isText := l.Args, false
	for len(args) > 0 && strings.ContainsAny(args[0].Text[:min(1, len(args[0].Text))], "-+") {
		option := args[0].Text
		args = args[1:]
		if strings.HasPrefix(option, "--") {
			continue
		}
		isText = isText || strings.Contains(option, "c")
		if strings.HasSuffix(strings.ToLower(option), "o") {
			args = args[min(1, len(args)):]
		}
	}
	switch {
	case len(args) == 0:
		return s, nil, nil
	case !isText:
		s, ok := r.readScript(p, l, args[0].Text)
		if !ok {
			return s, nil, aboutEtcd(args[0].Text, fmt.Errorf("cannot read the script %s", args[0].Text))
		}
		p.addSeen(r.Tree, s.file)
		return s, args, nil
	case args[0].Unclear != "":
		return s, nil, aboutEtcd(l.text(), errors.New(args[0].Unclear))
	}
	s = scriptFile{text: args[0].Text, file: args[0].Source}
	if args = args[1:]; len(args) == 0 {
		args = []conf.Argument{program}
	}
	return s, args, nil
}

// readScript reads a script that an interpreter is given: it needs no first line that names one.
func (r Resolver) readScript(p *Process, l Launch, name string) (scriptFile, bool) {
	name = absolute(l.Dir, name)
	text, err := view{r.Tree, p}.Read(name)
	return scriptFile{text: string(text), file: name}, err == nil && len(text) <= maxScript
}

// mentions are words of which a script has one if it is worth evaluating.
var mentions = []string{"etcd", "ETCD", "kube", "docker", "podman", "exec"}

// falseMentions removes an exec that runs nothing. The long scripts of apt and e2scrub have no other mention,
// and would take most of the time of a detection.
var falseMentions = strings.NewReplacer("execute", "", "exec 3>", "", "exec 3<", "")

// followScript evaluates a shell's text, and follows the programs that it runs.
func (r Resolver) followScript(p Process, l Launch, text, source string, args []conf.Argument) ([]Process,
	error,
) {
	words := falseMentions.Replace(text)
	if !slices.ContainsFunc(mentions, func(word string) bool { return strings.Contains(words, word) }) {
		return nil, nil
	}
	l.Args = args
	did, err := shell.Run(shell.Script{Given: l.Given, Text: text, File: source, Files: view{r.Tree, &p}})
	if err != nil {
		return nil, aboutEtcd(text, err)
	}
	p.Fixed = true
	p.addSeen(r.Tree, did.Sources...)
	var all []Process
	var unknown error // an unknown program may only have to do with etcd
	for _, c := range did.Commands {
		some, err := r.Follow(p, Launch{c, l.depth})
		if errors.Is(err, errUnknownProgram) {
			unknown = err
			continue
		}
		if err != nil {
			return nil, err
		}
		all = append(all, some...)
	}
	if len(all) == 0 {
		return nil, unknown
	}
	return all, nil
}

// WrittenFiles returns the files that a command line writes: those of a shell's text, a script or one
// program.
func (r Resolver) WrittenFiles(p Process, l Launch) []string {
	if len(l.Args) == 0 {
		return nil
	}
	first := l.Args[0]
	s, args := r.findScript(&p, l, first.Text), l.Args
	if shells[ProgramOf(first.Text)] {
		l.Args = args[1:]
		s, args, _ = r.shellScript(&p, l, first)
	} else if !s.isShell {
		s, args = scriptFile{text: `"$@"`, file: first.Source}, append([]conf.Argument{{Text: "-"}}, args...)
	}
	l.Args = args
	did, _ := shell.Run(shell.Script{Given: l.Given, Text: s.text, File: s.file, Files: view{r.Tree, &p}})
	return did.Written
}

func absolute(dir, name string) string {
	if path.IsAbs(name) {
		return path.Clean(name)
	}
	return path.Join(dir, name)
}
