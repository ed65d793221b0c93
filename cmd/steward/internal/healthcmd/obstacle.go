package healthcmd

import (
	"cmp"
	"context"
	"regexp"
	"slices"
	"strings"
	"time"

	"etcd-steward/cmd/internal/incident"
	"etcd-steward/cmd/internal/incident/diagnosis"
	"etcd-steward/cmd/internal/restore/inplace"
	"etcd-steward/cmd/steward/internal/examiner"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/setup"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/term"
	"etcd-steward/membership/health"
	"etcd-steward/membership/health/doctor"
	"etcd-steward/membership/health/doctor/logs"
	"etcd-steward/membership/pki/check"
	"etcd-steward/membership/pki/check/collect"
)

// runtimes are the units of the container runtimes that kubelets use.
var runtimes = []string{"containerd.service", "crio.service", "cri-docker.service"}

// WhyNotStarted returns the error of what should have started an etcd that is down; nil if there is none.
func WhyNotStarted(ctx context.Context, m *host.Machine, e *host.Workload) *incident.Cause {
	o := findObstacle(ctx, m, e)
	if o == nil || o.LastError == "" {
		return nil
	}
	return &incident.Cause{
		Kind: incident.OfSurroundings, Text: o.Text, Output: o.LastError, Remedy: []string{o.Next.String()},
	}
}

// findOwnObstacle returns what keeps an etcd of this machine from working; nil if nothing is known to.
func findOwnObstacle(ctx context.Context, m *host.Machine, e *host.Workload, in health.Input,
) *health.Obstacle {
	if e == nil {
		return nil
	}
	isSilent := len(in.View.Answering()) == 0
	var moved *health.Obstacle
	if isSilent { // the wait for a new process can use up the time
		moved = findMoved(ctx, m, e)
	}
	find := diagnosis.Settled
	if moved != nil || e.Held || isAnswering(e, in.View) {
		find = diagnosis.Latest // a healthy member must not delay the report
	}
	start := find(ctx, setup.NewControl(m), e)
	var o *health.Obstacle
	if isSilent && start.Down {
		o = findObstacle(ctx, m, e)
	}
	if o != nil || moved != nil || e.Held {
		return cmp.Or(o, moved)
	}
	return findManualObstacle(ctx, m, e, start, in)
}

func isAnswering(e *host.Workload, v *probe.View) bool {
	isOwn := func(a *probe.Answer) bool { return e.Serves([]string{a.Endpoint}) }
	return slices.ContainsFunc(v.Answering(), isOwn)
}

// findManualObstacle returns the obstacle that `steward recover` would leave to a person; nil without one.
func findManualObstacle(ctx context.Context, m *host.Machine, e *host.Workload, start diagnosis.Start,
	in health.Input,
) *health.Obstacle {
	hasQuorum := in.View.Agreed().Quorum
	if !start.Down && hasQuorum {
		return nil
	}
	f := incident.Observe(in, nil)
	id, unknown := m.Whose(e)
	hasData := unknown == nil || !start.Down
	if hasData { // health does not read it, so it counts like that of an etcd that runs
		f.Disk = incident.Disk{
			State: incident.InUse, Cluster: incident.ID(id.Cluster), Member: incident.ID(id.Member),
		}
	}
	ended := start.Ended(ctx)
	examiner.Member{Machine: m, Etcd: e, Start: start, Ended: ended, Roles: in.Roles}.FindObstacle(ctx, &f)
	cause := f.Obstacle
	switch {
	case !start.Down: // it meets an obstacle only at its next start
		cause = f.Certificates
	case !hasData && hasQuorum && cause == f.Certificates: // a rejoin issues them
		cause = nil
	case !hasData: // such a start fails for many reasons, which a rejoin removes
	case ended != nil && ended.Kind != incident.OfData && ended.ID != "" && setup.WrongOwner(m, e) == "":
		cause = ended
	case isAnswering(e, in.View): // its ports may be those of its own process, which was not found
		cause = nil
	}
	if cause == nil {
		return nil
	}
	return &health.Obstacle{
		Text: cause.Text, LastError: cause.Output, Manual: true,
		Next: hint.F("for the remedy, and to go on afterwards: {steward recover}"),
	}
}

// findObstacle returns what keeps an etcd that is down from starting; nil if nothing is known to.
func findObstacle(ctx context.Context, m *host.Machine, e *host.Workload) *health.Obstacle {
	if e.Held {
		return nil
	}
	gone := inplace.FindNewAddress(m, e)
	switch {
	case gone != nil:
		return &health.Obstacle{
			Text: "etcd listens on " + gone.Old + ", which this machine no longer has",
			Next: hint.F("if the change is permanent: {steward member update %s %s}", e.Member(), gone.PeerURL),
		}
	case e.Kind != host.StaticPod:
		return nil
	}
	runtime := StoppedRuntime(ctx, m) // it comes first: without it, the kubelet exits too
	switch {
	case runtime != "":
		return stoppedService(ctx, m, "the container runtime", runtime)
	case m.KubeletRuns() && !hasExpired(ctx, m, isKubeletClient):
		return nil
	}
	unit := "kubelet.service"
	if m.Kubelet != nil {
		unit = cmp.Or(m.Kubelet.Unit, unit)
	}
	o := stoppedService(ctx, m, "the kubelet", unit)
	if hasExpired(ctx, m, isKubeletClient) {
		o.Text = "the kubelet does not start with its expired certificate"
		o.Expired, o.Next = true, hint.F("{steward tls recover --kubernetes}")
	}
	return o
}

func stoppedService(ctx context.Context, m *host.Machine, what, unit string) *health.Obstacle {
	o := &health.Obstacle{Text: what + " is not running", Next: hint.F("{systemctl enable --now %s}", unit)}
	// A service that runs logs errors too. They are a cause only if it has failed.
	st, err := setup.NewControl(m).Services.State(ctx, unit)
	if err != nil || st.Active != "inactive" {
		o.LastError = lastError(ctx, m, unit)
	}
	if o.LastError != "" {
		o.Next = hint.F("fix the cause of that error; %s", o.Next)
	}
	return o
}

func isKubeletClient(r check.Result) bool {
	return strings.HasPrefix(r.Chain[0].Subject.CommonName, "system:node:")
}

// hasExpired reports whether the files of this machine have an expired certificate in one of some roles.
func hasExpired(ctx context.Context, m *host.Machine, counts func(check.Result) bool) bool {
	now := time.Now()
	return slices.ContainsFunc(check.Judge(collect.Machine(ctx, m, collect.Options{}), now),
		func(r check.Result) bool { return len(r.Chain) > 0 && now.After(r.Expires) && counts(r) })
}

// StoppedRuntime returns the unit of an installed runtime; "" if any of them runs.
func StoppedRuntime(ctx context.Context, m *host.Machine) (stopped string) {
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
	if e == nil || ctx.Err() != nil || !diagnosis.Latest(ctx, setup.NewControl(m), e).Down {
		return log, err
	}
	down := doctor.Found{ID: "not-running", Severity: doctor.Fatal, Means: e.Name + " is not running"}
	obstacle := findObstacle(ctx, m, e)
	if hasFindings(log) && !hasExpired(ctx, m, func(r check.Result) bool { return !r.Foreign }) {
		// The log is of an earlier run, and the files were renewed since.
		log.Found = slices.DeleteFunc(log.Found, func(f doctor.Found) bool { return f.ID == "certificate-expired" })
	}
	switch {
	case obstacle != nil:
		down.Cause, down.Example = obstacle.Text, obstacle.LastError
		down.Next = []string{obstacle.Next.String()}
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
