package command

import (
	"errors"
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"

	"etcd-steward/backup/store"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

// Lacking implements [session.Commands].
func (t *Tree) Lacking(s *session.Session, words []string) (more []string) {
	for len(words) > 0 && (words[0] == "sudo" || strings.Contains(words[0], "=")) {
		words = words[1:]
	}
	if len(words) == 0 || words[0] != program {
		return nil
	}
	l, err := t.sort(words[1:])
	if err != nil || l.help != noHelp || l.command.Verbatim || l.command == t.Root {
		return nil
	}
	for _, f := range l.command.accepted {
		typed := s.Line.Typed().Find(f.Name())
		isSame := typed.IsShared && f.groups != 0 || typed.Name != "" && l.command.Command == s.Operation.Command
		value := strings.Join(typed.Values, ",")
		if _, has := l.valueOf(f.names...); has || !isSame || f.carried&l.command.Uses == 0 ||
			leadsAway(s, l, f) || holdsSecret(f, value) || pipePath.MatchString(value) {
			continue
		}
		if f.Name() == session.Endpoints.Flag {
			more = append(more, s.Retype(f.Name())...)
		} else {
			more = append(more, s.RetypeEach(f.Name())...)
		}
	}
	_, hasSelector := l.valueOf(session.Etcd.Flag, session.Cluster.Flag)
	if !hasSelector && l.command.Uses&(Store|Etcd|WhichEtcd) != 0 {
		more = append(more, s.Selector()...)
	}
	return more
}

// Accepts implements [session.Commands].
func (t *Tree) Accepts(command, flag string) bool {
	return slices.ContainsFunc(t.Root.All(), func(s *Spec) bool { return s.Command == command && s.Flag(flag) != nil })
}

// leadsAway reports whether a line names another store, cluster or user than the one that a flag is for.
func leadsAway(s *session.Session, l *sortedLine, f *Flag) bool {
	other := func(of session.Setting, ours string) bool {
		value, has := l.valueOf(of.Flag)
		return has && value != ours && !slices.Contains(s.Retype(of.Flag), value)
	}
	switch {
	case f.groups == Store, f.groups == Azure:
		return s.IsSet(session.Store) && other(session.Store, s.Value(session.Store))
	case f.Name() == session.PasswordFile.Flag && other(session.User, s.Value(session.User)):
		return true
	case f.groups&Etcd != 0, f.Name() == session.Cluster.Flag:
		return s.ClusterName() != "" && other(session.Cluster, s.ClusterName()) ||
			s.EtcdName() != "" && other(session.Etcd, s.EtcdName())
	}
	return false
}

// pipePath matches a file that only this process can read, and only once.
var pipePath = regexp.MustCompile(`(^|,)/(dev/stdin|dev/fd/|proc/self/)`)

// misplacedSecret matches a password in a URL, and a key in the place of its file.
var misplacedSecret = regexp.MustCompile(`://[^/@]*:.*@|(?i:SECRET-KEY-)|AGE-PLUGIN-|PRIVATE KEY`)

func holdsSecret(f *Flag, value string) bool {
	return misplacedSecret.MatchString(value) || store.HoldsAzureSecret(value) && f.carried&Store != 0 ||
		f.Name() == session.User.Flag && strings.Contains(value, ":")
}

// advise gives an error the advice that only the typed command can.
func (c *Call) advise(err error) error {
	err = c.adviseAnswers(err)
	advice := c.adviseNearFiles(err)
	if c.readsMissingDirectory(err) {
		advice = hint.F("correct the store's path, or mount its disk; see which path applies: {steward config show}")
	}
	if !advice.IsZero() {
		err = fail.Hint(err, advice)
	}
	return c.CompleteError(err)
}

// readsMissingDirectory reports whether the store is missing for a command that takes no backups. A new
// directory would not help it.
func (c *Call) readsMissingDirectory(err error) bool {
	if c.spec.Uses&Sealing != 0 || c.Config == nil || c.spec.IsBare || !errors.Is(err, store.NoBucket) {
		return false
	}
	dir := store.Directory(c.Config.Store)
	_, err = os.Stat(dir)
	return dir != "" && errors.Is(err, fs.ErrNotExist)
}
