package diagnosis

import (
	"bytes"
	"cmp"
	"context"
	"os"
	"regexp"
	"slices"
	"time"

	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/host/doctor"
	"etcd-steward/internal/platform"
	"etcd-steward/internal/term"
)

// errorLine matches the errors of klog, which the kubelet uses, of logrus, which the runtimes use, and those
// that they print before their loggers are set up.
var errorLine = regexp.MustCompile(`\b[EF]\d{4} \d\d:|level=(error|fatal)|(?i:\berror: )|: failed to `)

const (
	// errorAge is how old an error may be. A service that fails is restarted, and repeats it.
	errorAge = time.Hour
	// errorMax bounds the quotation, in bytes.
	errorMax = 400
)

// readUnit visits what a unit has logged lately. Without a journal, it visits nothing.
func readUnit(ctx context.Context, m *host.Machine, unit string, within time.Duration, visit func([]byte)) {
	_ = doctor.LinesSince(ctx, m, &host.Workload{Kind: host.Unit, Unit: unit}, time.Now().Add(-within), visit)
}

// LastError returns the last recent error of a unit that has all the texts; "" if there is none.
func LastError(ctx context.Context, m *host.Machine, unit string, texts ...string) (last string) {
	readUnit(ctx, m, unit, errorAge, func(line []byte) {
		isLacking := func(text string) bool { return !bytes.Contains(line, []byte(text)) }
		if !slices.ContainsFunc(texts, isLacking) && errorLine.Match(line) {
			last = string(line[:min(len(line), errorMax)])
		}
	})
	return term.Clean(last)
}

// KubeletUnit returns the name of the kubelet's unit.
func KubeletUnit(m *host.Machine) string {
	if m.Kubelet == nil {
		return "kubelet.service"
	}
	return cmp.Or(m.Kubelet.Unit, "kubelet.service")
}

// Changed returns when a static pod's manifest was last written or moved, or its kubelet started. Every
// restart by steward does one of these, and so does a person's.
func Changed(ctx context.Context, c *control.Control, w *host.Workload) time.Time {
	kubelet, _ := c.Services.State(ctx, KubeletUnit(c.Machine)) // without systemd, the manifest decides
	info, err := os.Stat(c.Machine.Path(w.File()))
	if err != nil || kubelet.Started.UnixNano() > platform.ChangeTime(info) {
		return kubelet.Started
	}
	return time.Unix(0, platform.ChangeTime(info))
}

var processExit = regexp.MustCompile(`systemd\[1\]: \S+: Main process exited`)

// kubeletFailure returns nil unless the kubelet has failed since a time. A single failure may be that of a
// runtime which was not ready, so only the second one is final.
func kubeletFailure(ctx context.Context, c *control.Control, since time.Time) *host.Cause {
	unit := KubeletUnit(c.Machine)
	st, err := c.Services.State(ctx, unit)
	if err != nil || (st.Sub != "auto-restart" && st.Active != "failed") || st.Started.Before(since) {
		return nil
	}
	exits := 0
	readUnit(ctx, c.Machine, unit, time.Minute, func(line []byte) {
		if processExit.Match(line) {
			exits++
		}
	})
	if exits < 2 && st.Active != "failed" {
		return nil
	}
	reason := cmp.Or(LastError(ctx, c.Machine, unit), st.Result)
	return &host.Cause{
		Kind: host.OfSurroundings, ID: host.KubeletDown, Text: "the kubelet keeps failing: " + reason,
		Remedy: []hint.Text{hint.F("{journalctl -u %s -n 50}", unit)}, Seen: st.Started, Holds: true, Final: true,
	}
}
