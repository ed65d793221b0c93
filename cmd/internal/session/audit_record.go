package session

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
func (s *Session) isAudited(exit fail.Code) bool {
	op := s.Operation
	if op.Changes == ChangesNothing || s.Flags.DryRun || op.OnlyShows != nil && op.OnlyShows() {
		return false
	}
	return exit != fail.Usage && (exit != fail.Unsafe || op.Changes != ChangesBackups)
}

// recordRun adds a command that has ended with err to the audit log. It changes neither the command's result
// nor the output that a program reads.
func recordRun(ctx context.Context, s *Session, started time.Time, err error) {
	exit, limit := fail.ExitCode(err), s.AuditLimit
	if ctx.Err() != nil && err != nil && !errors.Is(err, errAnswered) {
		exit, limit = fail.Interrupted, s.AuditLimit/2
	}
	if s.StoreFull || !s.isAudited(exit) {
		return
	}
	if len(s.Repos) == 0 {
		if store.KindOf(err) != "" { // the command has failed to open it
			return
		}
		limit = s.AuditLimit / 2
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), limit)
	defer cancel()
	done := make(chan error, 1)
	// A directory on a network file system can hang in the kernel: this goroutine then ends with the process.
	go func() { done <- appendAuditEntry(ctx, s, auditEntry(s, started, exit)) }()
	select {
	case err = <-done:
	case <-ctx.Done():
		err = errors.New("the store did not answer in time")
	}
	if err != nil && term.IsTerminal(s.Stderr) && !s.isStep { // the typed command says so once
		s.Warn("not recorded in the audit log: %v", err)
	}
}

// appendAuditEntry writes to the repositories that the command has opened, or else to the configured one. It
// creates neither a repository nor a key.
func appendAuditEntry(ctx context.Context, s *Session, e coord.AuditEntry) (err error) {
	ended := time.Now()
	if s.Config == nil || s.Operation.IsBare { // it may have written another configuration
		if s, err = s.Afresh(); err != nil {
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
func auditEntry(s *Session, started time.Time, exit fail.Code) coord.AuditEntry {
	e := coord.AuditEntry{
		Started: started, Host: cmp.Or(Hostname(), "?"), User: strconv.Itoa(os.Getuid()),
		SudoUser: os.Getenv("SUDO_USER"), Command: s.Operation.Command, Exit: int(exit),
		Steward:  version.Get().Version,
		Subjects: auditSubjects(s.Operation.Args, s.Line.Arguments, exit == fail.OK),
	}
	if u, err := user.LookupId(e.User); err == nil {
		e.User = cmp.Or(u.Username, e.User)
	}
	for _, f := range s.Line.Typed().Flags {
		e.Flags = append(e.Flags, f.Name)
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
