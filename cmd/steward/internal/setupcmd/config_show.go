package setupcmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"etcd-steward/backup/store"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
)

// Config returns the commands of `steward config`.
func Config() *command.Spec {
	return &command.Spec{
		Name:     "config",
		Summary:  "show the configuration of steward and stewardd",
		Commands: []*command.Spec{configShowCommand()},
	}
}

func configShowCommand() *command.Spec {
	return &command.Spec{
		Name:    "show",
		Summary: "print the effective configuration with its sources, and this machine's etcd",
		Help: `Values come from flags, the environment, the configuration file, what this machine
runs (kubeadm, kubespray, systemd) and defaults, in this order. Secrets are never printed. Run it as
root, who can read the files of etcd.`,
		Details: `Below the settings, it shows the files, data directories, URLs and certificates of
etcd and the control plane.`,
		Examples: []string{"steward config show", "steward config show -o json"},
		Uses:     command.Store | command.Etcd,
		Run:      configShow,
	}
}

// shownConfig is the answer of `config show`.
type shownConfig struct {
	File     string           `json:"file,omitempty"`
	Settings []config.Setting `json:"settings"`
	// PublicKey is the line that pins this machine's signing key elsewhere; empty if it has none.
	PublicKey string       `json:"public_key,omitempty"`
	Machine   shownMachine `json:"machine"`
}

func configShow(_ context.Context, s *command.Session) error {
	cfg := s.Config
	out := shownConfig{File: cfg.Path(), Settings: cfg.Effective(), Machine: showMachine(s.Machine())}
	var err error
	if out.PublicKey, err = cfg.PublicKey(); err != nil {
		s.Warn("signing key of this machine: %v", err)
	}
	for i := range cfg.Clusters {
		if err := cfg.Clusters[i].CheckEtcd(); err != nil {
			s.Warn("%s", strings.ReplaceAll(err.Error(), "\n", "; "))
		}
	}
	if !s.JSON() {
		if out.File == "" {
			s.Note("no configuration file (%s)", config.DefaultPath)
		}
		if cfg.Store == "" {
			s.Note("no store is configured: --store URL, or store: in the file")
		}
		if name := cfg.KeysVariable(); name != "" && store.AbilitiesOfURL(cfg.Store).Settings == store.S3Block {
			s.Note("the store's keys come from the environment: %s", name)
		}
		for i := range cfg.Clusters {
			if p := config.SecondPasswordOf(&cfg.Clusters[i]); p != nil {
				s.Note("the password in %s is tried first, and then the one in %s", p.Variable, p.File)
			}
		}
		if out.PublicKey != "" {
			s.Note("to trust this machine's backups elsewhere, add its key to trust.hosts, or run:")
			s.Note("%s", hint.F("{steward backup trust add %s}", strings.Fields(out.PublicKey)).Elsewhere())
		}
	}
	return s.Answer(out, func(p *term.Page) {
		shown := out.Settings
		if term.IsTerminal(s.Stdout) && !p.Wide {
			shown = slices.DeleteFunc(slices.Clone(shown), func(v config.Setting) bool { return v.From == "default" })
		}
		printSettings(p, shown)
		if n := len(out.Settings) - len(shown); n > 0 {
			p.Line("%s not shown: -o wide", term.Counted(n, "default", "defaults"))
		}
		p.Line("")
		out.Machine.printFields(p, time.Now())
	})
}

// printSettings writes one row for each setting. Names and paths cannot be wrapped, so on a narrow page a
// long cell moves the rest of its row to the next line instead of widening all rows.
func printSettings(p *term.Page, settings []config.Setting) {
	rows := [][]string{{"FIELD", "VALUE", "FROM"}}
	t := term.NewTable(rows[0]...)
	for _, s := range settings {
		value := cmp.Or(s.Value, "-")
		rows = append(rows, []string{s.Field, value, s.From})
		t.Row(s.Field, value, s.From)
	}
	const tableWidth = 160 // a narrower terminal would part the fields from their values
	if p.Wide && (p.Width == 0 || p.Width >= tableWidth) {
		p.Table(t)
		return
	}
	const valueAt, fromAt, width = 36, 50, 80
	for _, row := range rows {
		line := row[0]
		for i, at := range []int{valueAt, fromAt} {
			for _, cell := range term.Wrap(row[i+1], width-at) {
				if max(at, len(line)+2)+len(cell) > width {
					p.Line("%s", line)
					line, at = "", max(2, min(at, width-len(cell)))
				}
				line = fmt.Sprintf("%-*s  %s", at-2, line, cell)
			}
		}
		p.Line("%s", line)
	}
}
