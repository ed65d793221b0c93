package tlscmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/term"
	"etcd-steward/membership/pki/check"
)

func checkCommand() *command.Spec {
	return &command.Spec{
		Name: "check", Args: "[PATH|HOST:PORT...]",
		Summary: "check every certificate in every role, and what processes hold",
		Help: `Without arguments, checks this machine. It changes nothing, and also works while etcd is down.
Exits with 3 if a role fails or has a warning, as it has from 14 days before its certificate expires.
docs/operate/tls-trouble.md explains the problems.`,
		Details: `The roles are etcd as a server, as its own gateway and as a peer, its clients, and the other
certificates and kubeconfigs of the control plane. New handshakes show what the members serve and accept.`,
		Examples: []string{
			"steward tls check -o wide",
			"steward tls check new/peer.crt --cacert new/ca.crt",
			"steward tls check 10.0.0.2:2379 10.0.0.2:2380",
		},
		Uses: command.Etcd,
		Configure: func(_ *session.Session, o *config.Options) {
			if errors.Is(unix.Access(o.Path, unix.R_OK), fs.ErrPermission) {
				o.Path = "" // any user can check the certificates that are public
			}
		},
		Run: checkRoles,
	}
}

func checkRoles(ctx context.Context, s *command.Call) error {
	if cl, _ := s.Cluster(); cl.Absent() != nil && len(s.Arguments) == 0 {
		return cl.Absent()
	}
	roles, err := collectRoles(ctx, s)
	if err = cmp.Or(err, ctx.Err()); err != nil {
		return err
	}
	r := rolesReport{Time: time.Now().UTC().Truncate(time.Millisecond)}
	r.Roles = check.Judge(roles, r.Time)
	if len(s.Arguments) == 0 { // otherwise --cacert and --cert are under test, and lead to no cluster
		r.completeAdvice(s)
	}
	wrong, checked := 0, false
	for _, role := range r.Roles {
		r.Verdict = max(r.Verdict, role.Level())
		checked = checked || role.State != "partial" || role.DaysLeft != nil
		if role.Level() > check.Info {
			wrong++
		}
	}
	if !checked {
		return fail.Hint(errors.New("no readable certificate found"),
			"run it as root on a master, or pass a file or HOST:PORT")
	}
	if err := s.Answer(r, r.printRoles); err != nil || wrong == 0 {
		return err
	}
	return session.Wanting(r.groupProblems()[0].Next, "%s",
		term.Counted(wrong, "role has problems", "roles have problems"))
}

// collectRoles needs neither a cluster that answers nor a usable client certificate.
func collectRoles(ctx context.Context, s *command.Call) (roles []check.Role, err error) {
	m, o := s.Machine(), check.CollectOptions{Thorough: true, Handshakes: session.SurveyTimeout}
	if d := s.Flags.Timeout; d > 0 {
		o.Handshakes = d / 4
	}
	if name := s.EtcdName(); name != "" {
		if o.Etcd, err = m.Named(name); err != nil {
			return nil, err
		}
	}
	if cl, err := s.Cluster(); err == nil {
		if err := cl.CheckEtcd(); err != nil {
			return nil, err
		}
		o.Endpoints, o.TLS = cl.Endpoints, cl.TLS
	} else if s.ClusterName() != "" {
		return nil, err
	}
	for _, path := range []*string{&o.TLS.CA, &o.TLS.Cert, &o.TLS.Key} {
		if abs, err := filepath.Abs(*path); err == nil && *path != "" {
			*path = abs
		}
	}
	if access, err := s.Access(); err == nil && (len(s.Arguments) == 0 || len(m.Etcds) > 0) {
		survey, cancel := context.WithTimeout(ctx, o.Handshakes)
		defer cancel()
		o.View, _ = probe.Look(survey, access, probe.Options{})
	}
	if len(s.Arguments) > 0 {
		return check.CollectTargets(ctx, m, o, s.IsSet(session.CACert), s.Arguments)
	}
	return check.CollectMachine(ctx, m, o), nil
}

// rolesReport is the answer of `tls check`.
type rolesReport struct {
	Time    time.Time      `json:"time"`
	Verdict check.Level    `json:"verdict"`
	Roles   []check.Result `json:"roles"`
}

func (r rolesReport) completeAdvice(c *command.Call) {
	for _, role := range r.Roles {
		for i, p := range role.Problems {
			role.Problems[i].Next = c.Complete(p.Next)
		}
	}
}

// A sharedProblem is a problem with all roles that have it.
type sharedProblem struct {
	check.Problem
	roles []string
}

// groupProblems returns each problem once, the worst first.
func (r rolesReport) groupProblems() (all []sharedProblem) {
	for _, role := range r.Roles {
		for _, p := range role.Problems {
			i := slices.IndexFunc(all, func(s sharedProblem) bool { return s.Text == p.Text })
			if i < 0 {
				i, all = len(all), append(all, sharedProblem{Problem: p})
			}
			if all[i].Level = max(all[i].Level, p.Level); !slices.Contains(all[i].roles, role.Role) {
				all[i].roles = append(all[i].roles, role.Role)
			}
		}
	}
	slices.SortStableFunc(all, func(a, b sharedProblem) int { return cmp.Compare(b.Level, a.Level) })
	return all
}

// Columns that are left on a page for a role's path, and for a problem.
const whereColumns, problemColumns = 47, 70

func (r rolesReport) printRoles(p *term.Page) {
	t := term.NewTable(">days", "role", "state", "where", "+holder", "+key", "+serial", "+subject", "+issuer")
	var seen []string
	for _, role := range r.Roles {
		days, where := "-", []rune(role.Where)
		if role.DaysLeft != nil {
			days = fmt.Sprint(*role.DaysLeft)
		}
		if !p.Wide && len(where) > whereColumns {
			where = append([]rune("..."), where[len(where)-whereColumns+3:]...)
		}
		t.Row(days, role.Role, role.State, string(where), role.Holder, role.Key, role.Serial, role.Subject,
			role.Issuer)
		seen = append(seen, role.Seen...)
	}
	p.Table(t)
	if slices.Sort(seen); p.Wide && len(seen) > 0 {
		p.Line("")
		for _, line := range slices.Compact(seen) {
			p.Line("%s", line)
		}
	}
	problems := r.groupProblems()
	for _, problem := range problems {
		p.Line("")
		label := strings.ToUpper(problem.Level.String())
		text := fmt.Sprintf("%s: %s [%s]", strings.Join(problem.roles, ", "), problem.Text, problem.Code)
		for _, line := range term.Wrap(text, problemColumns) {
			p.Line("%-8s  %s", label, line)
			label = ""
		}
		if !problem.Next.IsZero() {
			command.PrintNextSteps(p, problem.Next)
		}
	}
	if len(problems) == 0 {
		p.Line("")
		p.Line("No problems found.")
	}
}
