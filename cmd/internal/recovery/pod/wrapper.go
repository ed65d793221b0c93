package pod

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host/conf"
	"etcd-steward/internal/wait"
)

// A route is how the settings of a first start reach etcd.
type route int

const (
	untried route = iota
	byFlags
	byVariables
	// With noRoute, etcd at least has the name and the directories that steward has read.
	noRoute
	unseen
)

// bootstrapFlags are those of a [bootstrap].
var bootstrapFlags = []string{"initial-cluster", "initial-cluster-state", "initial-cluster-token"}

// trialFlags and variableMark show which of the two routes has arrived. etcd checks the value of the state's
// flag, and the single dash tells it from the user's own.
var trialFlags = []string{
	"-initial-cluster=steward-flag", "-initial-cluster-state=existing", "-initial-cluster-token=steward-flag",
}

const variableMark = "steward-variable"

const (
	trialLimit = 20 * time.Second
	trialPoll  = 10 * time.Millisecond
)

var etcdName = regexp.MustCompile(`^etcd([-_.]?v?[0-9][0-9.]*)?$`)

// isEtcd reports whether a file is etcd itself, and no script of that name.
func isEtcd(file string) bool {
	f, err := os.Open(file)
	if err != nil {
		return false
	}
	defer func() { _ = f.Close() }() // it was only read
	magic := make([]byte, 4)
	_, err = io.ReadFull(f, magic)
	return err == nil && bytes.Equal(magic, []byte("\x7fELF")) && etcdName.MatchString(filepath.Base(file))
}

// findProgram looks the command up, and notes whether it is etcd itself.
func (e *etcd) findProgram() (err error) {
	e.program, err = exec.LookPath(e.args[0])
	e.wrapper = e.args[0]
	if err == nil && isEtcd(e.program) {
		e.binary, e.route, e.wrapper = e.program, byFlags, ""
	}
	return err
}

// tryWrapper runs a command that is not etcd, to see with which settings that starts etcd. It is an error if
// they are of another member or directory than steward has examined.
func (e *etcd) tryWrapper(ctx context.Context) error {
	e.route = unseen
	started, pipe, err := e.catchEtcd(ctx)
	if started == nil {
		return err
	}
	e.binary = started.program
	isAdded := func(arg string) bool { return slices.Contains(trialFlags, arg) }
	flags := conf.EtcdFlags(conf.FromScript("", started.args[1:]))
	own := conf.EtcdFlags(conf.FromScript("", slices.DeleteFunc(slices.Clone(started.args[1:]), isAdded)))
	file, hasPipe := flags["config-file"].Value, started.variable("config-file") == pipe
	hasFlags, hasVariables := e.config == nil || file == pipe, hasPipe && file == ""
	if e.config == nil { // etcd ignores all else beside a file
		for _, flag := range bootstrapFlags {
			isUntouched := started.variable(flag) == variableMark
			hasFlags = hasFlags && isAdded("-"+flag+"="+flags[flag].Value) && (isUntouched || started.variable(flag) == "")
			hasVariables = hasVariables && own[flag].Value == "" && isUntouched
		}
	}
	switch {
	case e.config == nil && (file != "" || !hasPipe): // the script names a file of its own
		return nil
	case hasVariables: // a script may give a default to a variable that is missing
		e.route = byVariables
	case hasFlags:
		e.route = byFlags
	case e.config == nil:
		e.route = noRoute
	}
	if e.config != nil {
		return nil
	}
	return e.compare(started)
}

func (p *process) variable(flag string) string {
	for _, pair := range p.environ {
		value, isIts := strings.CutPrefix(pair, conf.FlagVariable(flag)+"=")
		if isIts {
			return value
		}
	}
	return ""
}

// compare returns an error if a wrapper gives etcd another identity than steward has read.
func (e *etcd) compare(started *process) error {
	isPipe := func(pair string) bool { return strings.HasPrefix(pair, conf.FlagVariable("config-file")+"=") }
	environ := slices.DeleteFunc(started.environ, isPipe)
	actual, err := readEtcd(started.args, environ, started.workDir)
	if actual == nil { // otherwise the error is about the marks, which are no URLs
		return err
	}
	absolute := func(dir string) string {
		if dir != "" {
			dir, _ = filepath.Abs(dir) // both are compared as they are then
		}
		return dir
	}
	for _, s := range []struct{ flag, seen, actual string }{
		{"data-dir", absolute(e.dir), absolute(actual.dir)},
		{"wal-dir", absolute(e.walDir), absolute(actual.walDir)},
		{"name", e.name, actual.name},
		{"initial-advertise-peer-urls", strings.Join(e.peerURLs, ","), strings.Join(actual.peerURLs, ",")},
	} {
		if s.seen != s.actual {
			return fail.New(fail.Usage,
				fmt.Errorf("%s gives etcd --%s %q, which steward cannot see: it has read %q", e.args[0], s.flag, s.actual, s.seen),
				hint.F("set %s outside of the script, or put etcd and its flags directly after --",
					conf.FlagVariable(s.flag)))
		}
	}
	return nil
}

// catchEtcd runs the command until etcd has started, and then kills it. etcd gets no further than to read its
// configuration file, which is a pipe that does not end. The result is nil if no etcd has shown itself.
func (e *etcd) catchEtcd(ctx context.Context) (started *process, pipe string, _ error) {
	reader, writer, err := os.Pipe()
	if err != nil {
		return nil, "", err
	}
	defer func() { _, _ = reader.Close(), writer.Close() }() // nothing is lost with them
	// An etcd that outlives the trial must not take an empty file for its configuration.
	_, err = writer.WriteString("]")
	if err != nil {
		return nil, "", err
	}
	pipe = fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), reader.Fd())
	cmd := exec.CommandContext(ctx, e.program, slices.Concat(e.args[1:], trialFlags)...) //nolint:gosec // the user's own command
	trial := "STEWARD_TRIAL=" + rand.Text()
	cmd.Env = append(slices.Clone(e.environ), trial, conf.FlagVariable("config-file")+"="+pipe)
	for _, flag := range bootstrapFlags {
		cmd.Env = append(cmd.Env, conf.FlagVariable(flag)+"="+variableMark)
	}
	if e.config != nil {
		cmd.Args = append(cmd.Args, "--config-file="+pipe)
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	err = cmd.Start()
	if err != nil {
		return nil, "", err
	}
	ended := make(chan struct{})
	go func() { _ = cmd.Wait(); close(ended) }() // how a trial ends says nothing
	defer func() {
		for _, dir := range trialDirs(cmd.Process.Pid, trial) {
			_ = syscall.Kill(pidOf(dir), syscall.SIGKILL) // it may have ended
		}
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
		<-ended
	}()
	_, _ = wait.Until(ctx, trialPoll, trialLimit, func() (bool, error) {
		dirs := trialDirs(cmd.Process.Pid, trial)
		started = etcdAmong(dirs)
		return started != nil || len(dirs) == 0, nil
	})
	return started, pipe, ctx.Err()
}

// trialDirs returns the processes of a trial. An init program, such as tini, gives etcd a group of its own.
func trialDirs(group int, trial string) []string {
	return slices.DeleteFunc(processDirs(), func(dir string) bool {
		its, _ := syscall.Getpgid(pidOf(dir)) // it may have ended
		return its != group && !slices.Contains(readWords(filepath.Join(dir, "environ")), trial)
	})
}

// etcdAmong returns nil unless one of some processes is an etcd that is to serve.
func etcdAmong(dirs []string) *process {
	for _, dir := range dirs {
		program, _ := os.Readlink(filepath.Join(dir, "exe")) // "" is no etcd
		p := readProcess(dir)
		if isEtcd(program) && len(p.args) > 0 && len(p.environ) > 0 && !slices.Contains(p.args, "--version") {
			p.program = program
			return &p
		}
	}
	return nil
}

// checkRoute returns an error unless steward is sure that what a step prepares reaches etcd: its data, and
// for a join or a new cluster the settings of a first start. Otherwise etcd would begin a cluster of its own.
func (m *member) checkRoute(ctx context.Context, a recovery.Action) error {
	e := m.etcd
	if e.route == untried {
		err := e.tryWrapper(ctx)
		if err != nil {
			return err
		}
	}
	needsSettings := a == recovery.Rejoin || a == recovery.Found
	if e.route != unseen && (e.route != noRoute || !needsSettings) {
		return nil
	}
	return fail.New(fail.Usage,
		errors.New("this member must join or found a cluster, and steward cannot tell that "+e.args[0]+
			" passes the settings for that on to etcd; nothing was changed"),
		hint.Plain(`put etcd itself after --; or end the script with exec etcd "$@", and set no --initial-cluster `+
			"flags in it; if it does pass its arguments on, add --passes-flags"))
}
