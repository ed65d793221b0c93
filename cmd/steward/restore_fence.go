package main

import (
	"cmp"
	"strings"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/host"
	"etcd-steward/internal/term"
	"etcd-steward/restore/act"
)

// checkFence checks that this machine can be fenced, before anything is asked.
func checkFence(m *host.Machine, name string) error {
	e, err := m.Etcd(name)
	if err != nil {
		return err
	}
	_, err = act.CheckFence(m, e) // its warnings come with those of the whole check
	return err
}

// refuseDistribution refuses to restore an etcd that a distribution manages. The hint exports the restore
// point that was asked for, and passes it to the distribution's own command.
func refuseDistribution(s *command.Session) error {
	m := host.Detect("/")
	if m.Owner == nil {
		return nil
	}
	var args []string
	if !s.IsSet("to-revision") && !s.IsSet("to-time") {
		args = append(args, term.ShellWord(cmp.Or(s.String("id"), "newest")))
	}
	for _, flag := range []string{"to-revision", "to-time", "timeline"} {
		if s.IsSet(flag) {
			args = append(args, "--"+flag, term.ShellWord(s.String(flag)))
		}
	}
	for _, key := range s.Words("without-segment") {
		args = append(args, "--without-segment", term.ShellWord(key))
	}
	if store := s.StoreArgs(); len(store) > 0 {
		args = append(args, command.ShellLine(store))
	}
	return m.RefuseRestore(strings.Join(args, " "))
}
