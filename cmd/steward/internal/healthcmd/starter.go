package healthcmd

import (
	"cmp"
	"context"
	"regexp"
	"time"

	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/setup"
	"etcd-steward/internal/term"
	"etcd-steward/membership/health"
	"etcd-steward/membership/health/doctor"
	"etcd-steward/membership/health/doctor/logs"
)

// runtimes are the units of the container runtimes that kubelets use.
var runtimes = []string{"containerd.service", "crio.service", "cri-docker.service"}

// isDown reports whether an etcd is known to have no process.
func isDown(ctx context.Context, m *host.Machine, e *host.Workload) bool {
	control := setup.NewControl(m)
	if e.Kind == host.Unit {
		st, err := control.Services.State(ctx, e.Unit)
		if err == nil && st.Sub == "auto-restart" {
			return true
		}
	}
	pid, err := control.Running(ctx, e)
	return err == nil && pid == 0 && e.Kind != host.Container
}

// findStarter returns the service that keeps a static pod from starting; nil if none is known to.
func findStarter(ctx context.Context, m *host.Machine, e *host.Workload) *health.Starter {
	if e == nil || e.Kind != host.StaticPod || e.Held || !isDown(ctx, m, e) {
		return nil
	}
	// The runtime comes first: without it, the kubelet exits too.
	s := &health.Starter{What: "the container runtime", Unit: stoppedRuntime(ctx, m)}
	if s.Unit == "" {
		if m.KubeletRuns() {
			return nil
		}
		s.What, s.Unit = "the kubelet", "kubelet.service"
		if m.Kubelet != nil {
			s.Unit = cmp.Or(m.Kubelet.Unit, s.Unit)
		}
	}
	s.LastError = lastError(ctx, m, s.Unit)
	return s
}

// stoppedRuntime returns the unit of an installed runtime; "" if any of them runs.
func stoppedRuntime(ctx context.Context, m *host.Machine) (stopped string) {
	services := setup.NewControl(m).Services
	for _, unit := range runtimes {
		st, err := services.State(ctx, unit)
		switch {
		case err != nil, st.Active == "active":
			return ""
		case st.Load == "loaded":
			stopped = cmp.Or(stopped, unit)
		}
	}
	return stopped
}

// errorLine matches the errors of klog, which the kubelet uses, of logrus, which the runtimes use, and those
// that they print before their loggers are set up.
var errorLine = regexp.MustCompile(`\b[EF]\d{4} \d\d:|level=(error|fatal)|(?i:\berror: )|: failed to `)

const (
	// errorAge is how old an error may be. A service that fails is restarted, and repeats it.
	errorAge = time.Hour
	// errorMax bounds the quotation, in bytes.
	errorMax = 400
)

// lastError returns "" if the unit's journal has no recent error, or cannot be read.
func lastError(ctx context.Context, m *host.Machine, unit string) (last string) {
	_ = logs.Since(ctx, m, &host.Workload{Kind: host.Unit, Unit: unit}, time.Now().Add(-errorAge),
		func(line []byte) {
			if errorLine.Match(line) {
				last = string(line[:min(len(line), errorMax)])
			}
		})
	return term.Clean(last)
}

// diagnoseOwn reads the log of an etcd of this machine. A log cannot show that nothing starts etcd, so that
// is added. It then comes first, since the log is of an earlier run.
func diagnoseOwn(ctx context.Context, m *host.Machine, name string, lines int) (logs.Log, error) {
	log, err := logs.Own(ctx, m, name, lines)
	e, _ := m.Named(name)
	if e == nil || ctx.Err() != nil || !isDown(ctx, m, e) {
		return log, err
	}
	down := doctor.Found{ID: "not-running", Severity: doctor.Fatal, Means: e.Name + " is not running"}
	starter := findStarter(ctx, m, e)
	switch {
	case starter != nil:
		down.Cause, down.Example = starter.What+" is not running", starter.LastError
		down.Next = []string{starter.Advice().String()}
	case hasFindings(log) && !log.Found[0].Over && log.Found[0].Severity == doctor.Fatal:
		return log, err
	case e.Held:
		down.Cause = "steward keeps it from starting"
		down.Next = []string{hint.F("finish or undo the plan that has stopped it: {steward plan list}").String()}
	case e.Kind == host.Unit:
		down.Cause = "its unit is stopped or keeps failing, and its log shows no known reason"
		down.Next = []string{hint.F("if it is still a member: {systemctl start %s}; {systemctl status %[1]s}", e.Unit).String()}
	default:
		down.Cause = "the kubelet has not started its pod, and its log shows no reason"
		down.Example = lastError(ctx, m, "kubelet.service")
		down.Next = []string{hint.F("{journalctl -u kubelet -n 50}").String()}
	}
	if log.Report == nil {
		log = logs.Log{Name: e.Label(), Report: &doctor.Report{}}
	}
	log.Found = append([]doctor.Found{down}, log.Found...)
	return log, err
}
