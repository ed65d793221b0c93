package main

import (
	"context"
	"fmt"
	"maps"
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
	*selection
	tests []string
}

// A result is how the process of a job ended.
type result struct {
	started time.Time
	output  string
	testLog string        // the files and variables that it has used
	cpu     time.Duration // with the children that it waited for
	err     error
}

func split(s *selection, all []string) (jobs []job) {
	for tests := range slices.Chunk(all, s.tier.jobSize) {
		jobs = append(jobs, job{s, tests})
	}
	return jobs
}

func (j job) execute(ctx context.Context, wrapper string) result {
	testLog, err := os.CreateTemp("", "steward-testlog-")
	if err != nil {
		return result{err: err}
	}
	_ = testLog.Close()
	defer func() { _ = os.Remove(testLog.Name()) }()
	only := "^(" + strings.Join(j.tests, "|") + ")$"
	if j.tier.subtests != "" {
		only += "/" + j.tier.subtests
	}
	args := []string{
		j.program, "-test.v=test2json", "-test.paniconexit0", "-test.timeout=" + j.tier.timeout.String(),
		fmt.Sprint("-test.cpu=", max(2, runtime.GOMAXPROCS(0))), "-test.run=" + only,
	}
	if j.tier.isRecorded() {
		args = append(args, "-test.testlogfile="+testLog.Name())
	}
	if wrapper != "" {
		args = slices.Insert(args, 0, wrapper)
	}
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Dir = j.pkg.Dir
	cmd.Env = append(cmd.Environ(), j.tier.env...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	cmd.WaitDelay = 10 * time.Second // a child that outlives its test must not hold up the run
	started := time.Now()
	out, err := cmd.CombinedOutput()
	used, _ := os.ReadFile(testLog.Name())
	r := result{started: started, output: string(out), testLog: string(used), err: err}
	if state := cmd.ProcessState; state != nil {
		r.cpu = state.UserTime() + state.SystemTime()
	}
	return r
}

// mostlyWaits reports whether the job is a test of waiting.txt, in a tier that does not skip it.
func (j job) mostlyWaits() bool {
	return j.tier.name == "system" && waitingTests.includes(testFunction{dir: j.pkg.name, name: j.tests[0]})
}

// mayStart reports whether the job can join the running ones: one for each processor, and further ones while
// a processor is spare. Many tests wait for elections and timeouts, but on an overloaded machine etcd misses
// its own deadlines. So the tier limits the number of jobs, without those that mostly wait.
func (j job) mayStart(running []job, spare bool) bool {
	processors := runtime.GOMAXPROCS(0)
	most := max(1, j.tier.jobsPerCPU*processors)
	computing := len(slices.DeleteFunc(slices.Clone(running), job.mostlyWaits))
	return computing < most && (len(running) < processors || spare)
}

// schedule runs the jobs in order.
func schedule(ctx context.Context, jobs []job, run func(job)) {
	const interval = 250 * time.Millisecond
	ticks, ended := time.Tick(interval), make(chan int)
	running := map[int]job{}
	next, idle, spare := 0, idleTime(), false
	for len(running) > 0 || (next < len(jobs) && ctx.Err() == nil) {
		if next < len(jobs) && ctx.Err() == nil &&
			jobs[next].mayStart(slices.Collect(maps.Values(running)), spare) {
			i := next
			running[i] = jobs[i]
			next++
			spare = false
			go func() {
				run(jobs[i])
				ended <- i
			}()
			continue
		}
		select {
		case i := <-ended:
			delete(running, i)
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
