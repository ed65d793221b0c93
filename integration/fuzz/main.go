// Command fuzz runs every fuzz target of the tree for a number of executions, one target after the other. It
// fails if a target finds a failing input, or is too slow to find one. See docs/develop/testing.md.
//
// Each core has one worker with one thread. A slow target is stopped after a minute. The executions per
// second of CPU time depend less on the load. Short runs understate both rates, since new inputs are costly
// and most are found early. Inputs are not minimized: Go would spend up to a minute on each.
//
// Go reads all coverage counters twice for each execution. So only the target's package has counters, with
// those of our packages that it uses and a few large parsers (build.go). A new branch in other code does not
// make the fuzzer keep an input. That includes protobuf, JSON, X.509 and age.
//
// The corpus stays in Go's cache, and the next run continues from it. With -keep, up to 16 inputs of each
// target are copied to testdata/fuzz.
package main

import (
	"bufio"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"
)

const (
	// rateMin is in executions per second.
	rateMin = 500
	// judgedAfter is when a slow target is stopped. It would need more than five hours.
	judgedAfter = time.Minute
)

func main() {
	execs := flag.Int("execs", 10_000_000, "minimum executions of each target")
	only := flag.String("only", "", "a regular expression for DIRECTORY/TARGET")
	keep := flag.Bool("keep", false, "add inputs that reached new code to testdata/fuzz")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	err := fuzzAll(ctx, *only, *execs, *keep)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "fuzz:", err)
		os.Exit(1)
	}
}

func fuzzAll(ctx context.Context, only string, execs int, keep bool) error {
	pattern, err := regexp.Compile(only)
	if err != nil {
		return err
	}
	targets, err := findTargets(".", pattern)
	if err != nil {
		return err
	}
	var failures []error
	for _, t := range targets {
		p, err := t.fuzz(ctx, execs)
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		fmt.Printf("%-52s %9d executions %7.0f/s %7.0f/CPU s\n", t, p.execs, p.rate(), p.cpuRate())
		if keep {
			err = errors.Join(err, t.keepInputs(ctx))
		}
		if err != nil {
			failures = append(failures, fmt.Errorf("%s: %w", t, err))
		}
	}
	return errors.Join(failures...)
}

// A target is a fuzz function.
type target struct{ dir, name string }

func (t target) String() string { return t.dir + "/" + t.name }

var declaration = regexp.MustCompile(`(?m)^func (Fuzz\w*)\(\w+ \*testing\.F\)`)

// findTargets reads the sources. `go test -list` would link the tests of every package.
func findTargets(root string, only *regexp.Regexp) (all []target, _ error) {
	err := filepath.WalkDir(root, func(path string, _ os.DirEntry, err error) error {
		if path == filepath.Join(root, "bin") {
			return filepath.SkipDir
		}
		if err != nil || !strings.HasSuffix(path, "_test.go") {
			return err
		}
		source, err := os.ReadFile(path)
		for _, m := range declaration.FindAllSubmatch(source, -1) {
			if t := (target{filepath.Dir(path), string(m[1])}); only.MatchString(t.String()) {
				all = append(all, t)
			}
		}
		return err
	})
	if err == nil && len(all) == 0 {
		err = fmt.Errorf("no fuzz target matches %q", only)
	}
	return all, err
}

func (t target) fuzz(ctx context.Context, execs int) (progress, error) {
	dir, err := os.MkdirTemp("", "steward-fuzz-")
	if err != nil {
		return progress{}, err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	binary, err := t.build(ctx, dir)
	if err != nil {
		return progress{}, err
	}
	cache, err := t.cacheDir(ctx)
	if err != nil {
		return progress{}, err
	}
	// By default Go minimises each new input for a minute, during which a decoder makes no executions.
	cmd := exec.CommandContext(ctx, binary, "-test.run=^$", "-test.fuzz=^"+t.name+"$",
		"-test.fuzzcachedir="+cache, "-test.fuzzminimizetime=1x",
		fmt.Sprintf("-test.parallel=%d", runtime.GOMAXPROCS(0)))
	// Each core has a worker process, and each execution starts a goroutine. A second thread only spins.
	cmd.Dir, cmd.Env = t.dir, append(os.Environ(), "GOMAXPROCS=1")
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGINT}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGINT) }
	out, err := cmd.StdoutPipe()
	if err != nil {
		return progress{}, err
	}
	cmd.Stderr = cmd.Stdout
	if err := cmd.Start(); err != nil {
		return progress{}, err
	}
	// With -fuzztime=Nx, one worker can reserve all remaining executions, and the others then idle.
	p, rest := follow(out, execs, sync.OnceFunc(func() { _ = cmd.Process.Signal(os.Interrupt) }))
	err = cmd.Wait()
	if state := cmd.ProcessState; state != nil {
		p.cpu = state.UserTime() + state.SystemTime()
	}
	switch {
	case err != nil && (!p.hopeless() || strings.Contains(rest, "--- FAIL")):
		return p, fmt.Errorf("%w\n%s", err, rest)
	case strings.Contains(rest, "not built with coverage instrumentation"):
		return p, fmt.Errorf("the binary has no coverage counters\n%s", rest)
	case p.rate() < rateMin:
		return p, fmt.Errorf("%.0f executions a second, want at least %d", p.rate(), rateMin)
	case p.execs < execs:
		return p, fmt.Errorf("it ended after %d executions\n%s", p.execs, rest)
	}
	return p, nil
}

// progress is what the fuzzer reports every three seconds, and at its end.
type progress struct {
	elapsed time.Duration // in whole seconds
	execs   int
	cpu     time.Duration // of the fuzzer and its workers, with their start; known at the end
}

// cpuRate returns the executions per second of CPU time, which depend little on the machine's load.
func (p progress) cpuRate() float64 { return float64(p.execs) / max(time.Millisecond, p.cpu).Seconds() }

func (p progress) rate() float64 { return float64(p.execs) / max(1, p.elapsed.Seconds()) }

func (p progress) hopeless() bool { return p.elapsed >= judgedAfter && p.rate() < rateMin }

var report = regexp.MustCompile(`^fuzz: elapsed: (\w+), execs: (\d+)`)

// follow reads the fuzzer's output to its end, and returns the last progress and all other lines. It calls
// stop when the target has made enough executions, or is too slow.
func follow(output io.Reader, enough int, stop func()) (p progress, rest string) {
	for lines := bufio.NewReader(output); ; {
		line, err := lines.ReadString('\n')
		if m := report.FindStringSubmatch(line); m == nil {
			rest += line
		} else {
			p.elapsed, _ = time.ParseDuration(m[1])
			if p.execs, _ = strconv.Atoi(m[2]); p.execs >= enough || p.hopeless() {
				stop()
			}
		}
		if err != nil {
			return p, rest
		}
	}
}
