package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"
)

// A job is some tests of a package, for one process.
type job struct {
	pkg   *testPackage
	tests []string
}

// A result is how the process of a job ended.
type result struct {
	output string
	cpu    time.Duration // with the children that it waited for
	err    error
}

func split(t tier, packages []*testPackage) (jobs []job) {
	for _, p := range packages {
		for tests := range slices.Chunk(p.tests, t.jobSize) {
			jobs = append(jobs, job{p, tests})
		}
	}
	return jobs
}

func (j job) execute(ctx context.Context, t tier, wrapper string) result {
	args := []string{
		j.pkg.program, "-test.v=test2json", "-test.paniconexit0", "-test.timeout=" + t.timeout.String(),
		fmt.Sprint("-test.cpu=", max(2, runtime.GOMAXPROCS(0))),
		"-test.run=^(" + strings.Join(j.tests, "|") + ")$",
	}
	if wrapper != "" {
		args = slices.Insert(args, 0, wrapper)
	}
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Dir = j.pkg.Dir
	cmd.Env = append(cmd.Environ(), t.env...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	cmd.WaitDelay = 10 * time.Second // a child that outlives its test must not hold up the run
	out, err := cmd.CombinedOutput()
	r := result{output: string(out), err: err}
	if state := cmd.ProcessState; state != nil {
		r.cpu = state.UserTime() + state.SystemTime()
	}
	return r
}

// schedule runs the jobs in order, one for each processor, and up to perCPU while processors are idle. Many
// tests wait for elections and timeouts, but on an overloaded machine etcd misses its own deadlines.
func schedule(ctx context.Context, jobs []job, perCPU int, run func(job)) {
	const interval = 250 * time.Millisecond
	most := max(1, perCPU*runtime.GOMAXPROCS(0))
	least := min(most, runtime.GOMAXPROCS(0))
	ticks, ended := time.Tick(interval), make(chan struct{})
	running, idle, spare := 0, idleTime(), false
	for running > 0 || len(jobs) > 0 && ctx.Err() == nil {
		if len(jobs) > 0 && ctx.Err() == nil && (running < least || spare && running < most) {
			next := jobs[0]
			jobs, running, spare = jobs[1:], running+1, false
			go func() {
				run(next)
				ended <- struct{}{}
			}()
			continue
		}
		select {
		case <-ended:
			running--
		case <-ticks:
			now := idleTime()
			idle, spare = now, now-idle > interval/5
		}
	}
}

// idleTime returns how long the processors have been idle since the boot, or 0 if Linux does not say.
func idleTime() time.Duration {
	var up, idle float64
	text, _ := os.ReadFile("/proc/uptime")
	_, _ = fmt.Sscan(string(text), &up, &idle)
	return time.Duration(idle * float64(time.Second))
}
