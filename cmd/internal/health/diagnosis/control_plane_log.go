package diagnosis

import (
	"cmp"
	"context"
	"errors"
	"os"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"etcd-steward/internal/host"
	"etcd-steward/internal/term"
)

// A containerLog has the last lines of one container.
type containerLog []Line

func readContainerLog(ctx context.Context, file string) containerLog { return ReadTail(ctx, file) }

var (
	// fatalLine matches how Kubernetes' programs give up: through klog, their flag parser, or Go's runtime.
	fatalLine = regexp.MustCompile(`^(F\d{4} |[Ee]rror: |panic: |fatal error: |exec )|"command failed"|` +
		`(?i:leaderelection lost)`)
	programErrorLine = regexp.MustCompile(`^E\d{4} `)
	klogHead         = regexp.MustCompile(`^[IWEF]\d{4} [\d:.]+ +\d+ [\w.-]+:\d+\] `)
	leaseLine        = regexp.MustCompile(`(?i)^E\d{4} .*error (retrieving|initially creating) (resource lock|lease|leader)`)
)

// last returns the last line that matches, as a quotation; "" if none does.
func (l containerLog) last(pattern *regexp.Regexp) string {
	for _, line := range slices.Backward(l) {
		if pattern.MatchString(line.Text) {
			return Quote(klogHead.ReplaceAllString(line.Text, ""))
		}
	}
	return ""
}

func (l containerLog) lastError() string { return cmp.Or(l.last(fatalLine), l.last(programErrorLine)) }

// lastCrash describes the newest container of a pod that has no process; nil if none has ended since a time.
func lastCrash(ctx context.Context, m *host.Machine, w *host.Workload, since time.Time) *crash {
	files := m.PodLogs(w)
	if len(files) == 0 {
		return nil
	}
	file := files[len(files)-1]
	lines := readContainerLog(ctx, file)
	c := &crash{reason: lines.last(fatalLine)}
	if lease := lines.last(leaseLine); lease != "" && strings.Contains(c.reason, "leaderelection lost") {
		c.reason += " after: " + lease
	}
	c.attempt, _ = strconv.Atoi(strings.TrimSuffix(path.Base(file), ".log")) // the kubelet numbers them
	if len(lines) > 0 {
		c.began, c.ended = lines[0].At, lines[len(lines)-1].At
	}
	exit := LastContainerExit(ctx, m, w)
	if exit != nil && exit.Attempt == c.attempt {
		c.began, c.ended = exit.Started, exit.Finished
		if c.reason == "" || exit.IsOutOfMemory() {
			c.reason = term.Clean(exit.String())
		}
	}
	if c.reason == "" || c.ended.Before(since) {
		return nil
	}
	return c
}

var absolutePath = regexp.MustCompile(`(/[\w.-]+)+`)

// podFileAtFault returns the file that an error names, if the pod gets it.
// Otherwise the manifest is at fault.
func podFileAtFault(m *host.Machine, w *host.Workload, reason string) string {
	for _, name := range absolutePath.FindAllString(reason, -1) {
		file, isMounted := w.Outside(name)
		if info, err := os.Stat(m.Path(file)); isMounted && err == nil && info.Mode().IsRegular() {
			return file
		}
	}
	return w.File()
}

// leaseEvery is longer than the pause between two attempts to read the lease.
const leaseEvery = 5 * time.Second

// leaseError returns nil unless a controller has just failed to read its lease. Its health check passes
// although it reaches no API server.
func leaseError(ctx context.Context, m *host.Machine, w *host.Workload) error {
	files := m.PodLogs(w)
	if len(files) == 0 {
		return nil
	}
	isOld := func(line Line) bool { return time.Since(line.At) > leaseEvery }
	line := slices.DeleteFunc(readContainerLog(ctx, files[len(files)-1]), isOld).last(leaseLine)
	switch {
	case line == "":
		return nil
	case distrust.MatchString(line):
		return errRejected
	}
	return errors.New("it cannot read its lease from the API server")
}

var (
	distrust    = regexp.MustCompile(`x509: |Unauthorized|forbidden`)
	errRejected = errors.New("its credentials or its rights do not fit the API server")
)
