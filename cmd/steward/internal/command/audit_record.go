package command

import (
	"cmp"
	"context"
	"errors"
	"os"
	"os/user"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/term"
	"etcd-steward/internal/version"
)

// isAudited reports whether a run belongs in the audit log.
func (c *Call) isAudited(exit fail.Code) bool {
	s := c.spec
	if s.Changes == ChangesNothing || c.Flags.DryRun || s.OnlyShows != nil && s.OnlyShows(c) {
		return false
	}
	return exit != fail.Usage && (exit != fail.Unsafe || s.Changes != ChangesBackups)
}

// recordRun adds a command that has ended with err to the audit log. It changes neither the command's result
// nor the output that a program reads.
func recordRun(ctx context.Context, c *Call, started time.Time, err error) {
	exit, limit := fail.ExitCode(err), c.AuditLimit
	if ctx.Err() != nil && err != nil && !errors.Is(err, errAnswered) {
		exit, limit = fail.Interrupted, c.AuditLimit/2
	}
	if c.StoreFull || !c.isAudited(exit) {
		return
	}
	if c.Configured == nil || len(c.Configured.Repos) == 0 {
		if store.KindOf(err) != "" { // the command has failed to open it
			return
		}
		limit = c.AuditLimit / 2
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), limit)
	defer cancel()
	done := make(chan error, 1)
	// A directory on a network file system can hang in the kernel: this goroutine then ends with the process.
	go func() { done <- appendAuditEntry(ctx, c, auditEntry(c, started, exit)) }()
	select {
	case err = <-done:
	case <-ctx.Done():
		err = errors.New("the store did not answer in time")
	}
	if err != nil && term.IsTerminal(c.Stderr) && c.Parent == nil { // a parent says so once
		c.Warn("not recorded in the audit log: %v", err)
	}
}

// appendAuditEntry writes to the repositories that the command has opened, or else to the configured one. It
// creates neither a repository nor a key.
func appendAuditEntry(ctx context.Context, c *Call, e coord.AuditEntry) (err error) {
	ended, s := time.Now(), c.Configured
	if s == nil {
		s = &Session{Call: c}
		if s.Config, err = c.ResolveConfig(); err != nil {
			return err
		}
	}
	repos := s.Repos
	if len(repos) == 0 && s.Config.Store != "" {
		r, err := auditRepository(ctx, s)
		if err != nil {
			return err
		}
		repos = []*repo.Repo{r}
	}
	signer, _ := trust.LoadSigner(s.Config.Trust.KeyFile) // without a key, the entry is not signed
	written := map[string]bool{}
	for _, r := range repos {
		if _, exists := r.Identity(); exists && !written[r.Store().String()] {
			written[r.Store().String()] = true
			err = errors.Join(err, coord.AppendAudit(ctx, r.Documents(), e, ended, signer))
		}
	}
	return err
}

// auditRepository opens the repository of a command that has not needed it, without retries.
func auditRepository(ctx context.Context, s *Session) (*repo.Repo, error) {
	name := s.ClusterName()
	if name == "" {
		cl, err := s.Cluster()
		if err != nil {
			return nil, err
		}
		name = cl.Name
	}
	sc, err := s.Config.StoreConfig()
	if err != nil {
		return nil, err
	}
	sc.S3.Attempts = 1
	st, err := store.Open(ctx, sc)
	if err != nil {
		return nil, err
	}
	return repo.Open(ctx, st, name)
}

// auditEntry describes the run. It has the names of flags, but never their values or an error's text.
func auditEntry(c *Call, started time.Time, exit fail.Code) coord.AuditEntry {
	e := coord.AuditEntry{
		Started: started, Host: cmp.Or(Hostname(), "?"), User: strconv.Itoa(os.Getuid()),
		SudoUser: os.Getenv("SUDO_USER"), Command: c.spec.Path(), Exit: int(exit),
		Steward:  version.Get().Version,
		Subjects: auditSubjects(c.spec.Args, c.Arguments, exit == fail.OK),
	}
	if u, err := user.LookupId(e.User); err == nil {
		e.User = cmp.Or(u.Username, e.User)
	}
	for f := range c.given {
		e.Flags = append(e.Flags, f.Name())
	}
	slices.Sort(e.Flags)
	return e
}

var (
	planForm    = regexp.MustCompile(`^[a-z][a-z-]{0,30}-[0-9a-f]{16}$`)
	subjectForm = regexp.MustCompile(`^[a-zA-Z0-9][a-zA-Z0-9._-]{0,62}$`)
	codeForm    = regexp.MustCompile(`^([0-9a-zA-Z]{4}-?){6}$`)
)

// auditSubjects returns the arguments that are certainly no secrets: IDs of plans, and the names of members
// and hosts that a command has accepted. A password that was pasted in their place makes the command fail.
func auditSubjects(usage string, args []string, succeeded bool) (subjects []string) {
	for i, placeholder := range strings.Fields(usage) {
		if i >= len(args) || codeForm.MatchString(args[i]) {
			continue
		}
		switch strings.Trim(placeholder, "[]") {
		case "PLAN":
			if planForm.MatchString(args[i]) {
				subjects = append(subjects, args[i])
			}
		case "MEMBER", "NAME", "HOST":
			if succeeded && subjectForm.MatchString(args[i]) {
				subjects = append(subjects, args[i])
			}
		}
	}
	return subjects
}
