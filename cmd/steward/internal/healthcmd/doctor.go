package healthcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"etcd-steward/cmd/internal/recovery/examiner"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host/doctor"
	"etcd-steward/internal/term"
)

type doctorOptions struct {
	unit  string
	lines int // 0: the default of package doctor
}

// Doctor returns `steward doctor`.
func Doctor() *command.Spec {
	o := new(doctorOptions)
	return &command.Spec{
		Name: "doctor", Summary: "find known problems in a log of etcd, and show how to fix them",
		Args: "[LOGFILE...]", Usage: "steward doctor [flags] [LOGFILE... | - | -u UNIT]",
		Help: `Reads the log of this machine's etcd, or the named ones. For each problem it shows the meaning, the
cause, when it occurred, and the next command to type. Exits with 3 if a problem is not resolved.`,
		Details: `The worst and most recent problems come first. An unknown fatal error is shown with its line.
It understands the logs of etcd, API servers and kubeadm, also as container runtimes, journald and gzip store
them. Unlike steward health, it uses no network. Exits with 1 if the input is empty or cannot be understood.`,
		Examples: []string{
			"steward doctor",
			"steward doctor /var/log/pods/kube-system_etcd-m1_*/etcd/*.log*",
			"kubectl logs -n kube-system etcd-m1 | steward doctor -",
		},
		Flags: []*command.Flag{
			command.String(&o.unit, "unit", "read the journal of this systemd `UNIT`").Alias("u"),
			command.Int(&o.lines, "lines", "read this `NUMBER` of the journal's last lines").Alias("n").
				DefaultText(strconv.Itoa(doctor.DefaultLines)),
		},
		Uses:    command.WhichEtcd,
		RunBare: o.run,
	}
}

func (o *doctorOptions) run(ctx context.Context, c *command.Call) error {
	unit, file, lines := o.unit, c.Arg(0), o.lines
	switch {
	case c.Given(&o.lines) && lines < 1:
		return c.Usage("--lines %d: want 1 or more", lines)
	case unit != "" && len(c.Arguments) > 0:
		return c.Usage("-u %s and %q are mutually exclusive", unit, file)
	case strings.HasPrefix(unit, "-"):
		return c.Usage("-u %s: want the name of a unit, as in etcd.service", unit)
	case lines > 0 && len(c.Arguments) > 0:
		return c.Usage("%v", doctor.ErrNotJournal)
	}
	var log doctor.Log
	var err error
	switch {
	case unit != "":
		log, err = doctor.ReadJournal(ctx, unit, lines)
	case len(c.Arguments) > 1:
		return diagnoseFiles(ctx, c)
	case len(c.Arguments) == 0 && c.EtcdName() == "" && len(c.Machine().Etcds) > 1:
		return diagnoseEtcds(ctx, c, lines)
	case len(c.Arguments) > 0:
		log, err = doctor.ReadFile(ctx, file, c.Stdin)
	default:
		log, err = examiner.DiagnoseOwn(ctx, c.Machine(), c.EtcdName(), lines)
	}
	if err != nil && !examiner.HasFindings(log) {
		return err
	}
	completeSteps(c.Session, log.Found)
	if err := c.Answer(log, func(p *term.Page) { printDiagnosis(p, log) }); err != nil {
		return err
	}
	return doctorVerdict(ctx, c, log, err)
}

// completeSteps adds the flags of this call to the commands of findings.
func completeSteps(c *session.Session, found []doctor.Found) {
	for i, f := range found {
		found[i].Next = slices.Clone(f.Next) // the table of signatures has the original
		for j, step := range f.Next {
			found[i].Next[j] = c.Complete(step)
		}
	}
}

// severalLogs has the fields of one log for their sum, since a pattern such as *.log can match one or many.
type severalLogs struct {
	doctor.Log
	Logs []doctor.Log `json:"logs"`
}

// diagnoseFiles reads each file on its own: the start of one member does not resolve another one's problem.
func diagnoseFiles(ctx context.Context, c *command.Call) error {
	return diagnoseEach(ctx, c, c.Arguments, func(file string) (doctor.Log, error) {
		return doctor.ReadFile(ctx, file, c.Stdin)
	})
}

// diagnoseEtcds reads the log of each etcd of this machine.
func diagnoseEtcds(ctx context.Context, c *command.Call, lines int) error {
	m := c.Machine()
	var names []string
	for _, e := range m.Etcds {
		names = append(names, e.Name)
	}
	return diagnoseEach(ctx, c, names, func(name string) (doctor.Log, error) {
		log, err := examiner.DiagnoseOwn(ctx, m, name, lines)
		if examiner.HasFindings(log) {
			completeSteps(c.Selecting(session.Target{Etcd: name}), log.Found)
		}
		return log, err
	})
}

func diagnoseEach(ctx context.Context, c *command.Call, names []string, read func(string) (doctor.Log, error),
) error {
	sum := severalLogs{Log: doctor.Log{
		Name: fmt.Sprintf("the set of %d logs", len(names)), Report: &doctor.Report{Found: []doctor.Found{}},
	}}
	var unread []error
	for _, name := range names {
		log, err := read(name)
		if fail.ExitCode(err) == fail.Usage || ctx.Err() != nil {
			return cmp.Or(err, ctx.Err())
		}
		if unread = append(unread, err); err == nil || examiner.HasFindings(log) {
			completeSteps(c.Session, log.Found)
			sum.Logs, sum.Found = append(sum.Logs, log), append(sum.Found, log.Found...)
			sum.Lines += log.Lines
			sum.Cut += log.Cut
			sum.Unexplained += log.Unexplained
		}
	}
	if len(sum.Logs) == 0 {
		return errors.Join(unread...)
	}
	over := map[bool]int{true: 1}
	slices.SortStableFunc(sum.Found, func(a, b doctor.Found) int {
		return cmp.Or(over[a.Over]-over[b.Over], cmp.Compare(b.Severity, a.Severity))
	})
	if err := c.Answer(sum, func(p *term.Page) {
		for _, log := range sum.Logs {
			p.Line("==> %s <==", log.Name)
			printDiagnosis(p, log)
			p.Line("")
		}
	}); err != nil {
		return err
	}
	return doctorVerdict(ctx, c, sum.Log, unread...)
}

// doctorVerdict returns the command's result. A finding counts even if other input could not be read.
func doctorVerdict(ctx context.Context, c *command.Call, log doctor.Log, unread ...error) error {
	var open []doctor.Found
	if examiner.HasFindings(log) {
		open = slices.DeleteFunc(slices.Clone(log.Found), func(f doctor.Found) bool { return f.Over })
	}
	if err := errors.Join(unread...); len(open) == 0 || err != nil && ctx.Err() != nil {
		return err
	}
	for _, err := range unread {
		if err != nil {
			c.Warn("%v", err)
		}
	}
	return session.Wanting(open[0].Next[0], "%s shows %s", log.Name, term.Counted(len(open), "problem", "problems"))
}

// logKinds describe logs that are not those of a current etcd.
var logKinds = map[string]string{
	doctor.KindOld:        "written by an etcd before 3.5, of which fewer problems are known",
	doctor.KindKubernetes: "written by a Kubernetes component, not by etcd: it shows only how etcd answers",
}

func printDiagnosis(p *term.Page, log doctor.Log) {
	if log.Kind != "" {
		p.Line("log: %s", logKinds[log.Kind])
		p.Line("")
	}
	if log.Lines == 0 && len(log.Found) == 0 {
		p.Line("the journal has no entries")
	} else if len(log.Found) == 0 {
		lines := term.Counted(int(log.Lines), "line", "lines")
		if log.Unexplained == 0 {
			p.Line("no problem found in %s", lines)
		} else {
			p.Line("no known problem in %s, but %s", lines,
				term.Counted(int(log.Unexplained), "unknown error", "unknown errors"))
			p.Fields("last", log.LastUnexplained)
		}
	}
	for i, f := range log.Found {
		severity := f.Severity.String()
		if f.Over {
			severity += ", resolved since: etcd continued"
		}
		if i > 0 {
			p.Line("")
		}
		p.Line("%s: %s (%s)", f.ID, f.Means, severity)
		fields := []string{"cause", f.Cause}
		if f.Lines > 0 {
			fields = append(fields, "seen", occurrences(f))
		}
		if f.Example != "" {
			fields = append(fields, "line", f.Example)
		}
		if !f.Over {
			fields = append(fields, term.RepeatedFields("next", f.Next)...)
		}
		p.Fields(fields...)
	}
	if log.Cut > 0 {
		p.Line("")
		p.Line("read only the beginning of %s", term.Counted(int(log.Cut), "very long line",
			"very long lines"))
	}
}

func occurrences(f doctor.Found) string {
	moment := func(m doctor.Moment) string {
		text := fmt.Sprintf("in line %d", m.Line)
		if m.Time != nil {
			text = m.Time.UTC().Format(time.RFC3339) + " " + text
		}
		return text
	}
	if f.Lines == 1 {
		return "once, " + moment(f.Last)
	}
	return fmt.Sprintf("%d times, first %s, last %s", f.Lines, moment(f.First), moment(f.Last))
}
