package local

import (
	"strings"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/config"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
)

// noteEmpty marks a machine that has no member yet. After its kit, nothing shows that it is a new one.
func (j *job) noteEmpty() error {
	m := j.Call.Machine()
	if m.HasMember() || m.Owner != nil {
		return nil
	}
	return marksOf(j.Call).write(emptyMark, "")
}

// printUnprotected adds what a master that was empty lacks, since no kit or card has brought it back.
func printUnprotected(s *command.Session, page *term.Page) {
	_, wasEmpty := marksOf(s.Call).read(emptyMark)
	e, err := s.Machine().Etcd(s.EtcdName())
	if wasEmpty && err == nil && s.Config.Store != "" {
		printProtections(page, s.Config, command.Hostname(), len(e.InitialCluster()))
	}
}

func printProtections(page *term.Page, cfg *config.Config, host string, members int) {
	urls, _ := cfg.NotifyURLs() // nothing is sent to those of an unreadable file
	if strings.TrimSpace(urls) == "" {
		page.Line("[ ] %s sends NO NOTIFICATIONS. Write their URLs to this file there:", host)
		page.Line("      %s", hint.F("(umask 077; editor /etc/steward/credentials/notify-urls)"))
	}
	if members > 1 && !cfg.Clusters[0].HealingChosen() {
		page.Line("[ ] %s does not heal itself. To turn that on, type there:", host)
		page.Line("      %s", hint.F("{steward setup --heal}").Elsewhere())
	}
}
