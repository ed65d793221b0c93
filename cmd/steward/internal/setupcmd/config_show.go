package setupcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"

	"etcd-steward/backup/store"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/host/disk"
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

func configShow(_ context.Context, s *command.Call) error {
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

// shownMachine is this machine in the answer of `config show`.
type shownMachine struct {
	Etcds    []shownEtcd  `json:"etcds"`
	Parts    []shownPart  `json:"control_plane"`
	Owner    *shownOwner  `json:"owner,omitempty"`
	Places   []shownPlace `json:"prepared_for,omitempty"`
	Problems []string     `json:"problems,omitempty"`
	Missed   []string     `json:"not_understood,omitempty"` // units and manifests that seem to run etcd
	NoEtcd   string       `json:"no_etcd,omitempty"`        // why a node of a distribution has none
}

// shownPlace is where an etcd can be set up.
type shownPlace struct {
	Kind host.Kind    `json:"kind"`
	File string       `json:"file"`
	Why  string       `json:"why"`
	PKI  *control.PKI `json:"certificates,omitempty"`
}

type shownEtcd struct {
	Name         string                  `json:"name"`
	Kind         host.Kind               `json:"kind"`
	Unit         string                  `json:"unit,omitempty"`
	Manifest     string                  `json:"manifest,omitempty"`
	Container    string                  `json:"container,omitempty"`
	Runtime      string                  `json:"runtime,omitempty"`
	Held         bool                    `json:"held,omitempty"`
	Files        []string                `json:"files"`
	Member       string                  `json:"member"`
	Data         *disk.Dir               `json:"data,omitempty"`
	WAL          *disk.Dir               `json:"wal,omitempty"`
	Settings     map[string]shownSetting `json:"settings"`
	Ignored      []string                `json:"ignored,omitempty"`
	Certificates []host.Certificate      `json:"certificates,omitempty"`
	Problem      string                  `json:"problem,omitempty"`
	ReadOnly     string                  `json:"read_only,omitempty"` // why steward does not change it
}

type shownSetting struct {
	Value   string `json:"value"`
	From    string `json:"from"`
	Unclear string `json:"unclear,omitempty"` // why the value cannot be determined from files
}

type shownPart struct {
	Name        string    `json:"name"`
	Program     string    `json:"program"`
	Kind        host.Kind `json:"kind"`
	File        string    `json:"file"`
	Held        bool      `json:"held,omitempty"`
	EtcdServers []string  `json:"etcd_servers,omitempty"`
}

type shownOwner struct {
	Name     string            `json:"name"`
	Evidence string            `json:"evidence"`
	Commands map[string]string `json:"commands"`
}

func showMachine(m *host.Machine) shownMachine {
	out := shownMachine{Etcds: []shownEtcd{}, Parts: []shownPart{}}
	for i := range m.Etcds {
		out.Etcds = append(out.Etcds, showEtcd(m, &m.Etcds[i]))
	}
	for i := range m.Parts {
		p := &m.Parts[i]
		out.Parts = append(out.Parts, shownPart{
			Name: p.Name, Program: p.Program, Kind: p.Kind,
			File: p.File(), Held: p.Held, EtcdServers: p.EtcdServers(),
		})
	}
	if err := m.NoEtcd(); err != nil {
		out.NoEtcd = err.Error()
	} else if o := m.Owner; o != nil {
		out.Owner = &shownOwner{Name: o.Name, Evidence: o.Evidence, Commands: map[string]string{}}
		for _, op := range host.Operations {
			out.Owner.Commands[string(op)] = o.Native(op).String()
		}
	}
	for _, p := range control.Slots(m) {
		out.Places = append(out.Places, shownPlace{Kind: p.Kind, File: p.File, Why: p.Why, PKI: p.PKI})
	}
	for _, p := range m.Problems {
		out.Problems = append(out.Problems, p.String())
	}
	out.Missed = m.Missed
	return out
}

func showEtcd(m *host.Machine, e *host.Workload) shownEtcd {
	out := shownEtcd{
		Name: e.Name, Kind: e.Kind, Unit: e.Unit, Manifest: e.Manifest, Container: e.Image,
		Runtime: e.Runtime, Held: e.Held, Files: e.Files, Member: e.Member(),
		Settings: map[string]shownSetting{}, Ignored: slices.Sorted(maps.Keys(e.Ignored)),
		Certificates: m.Certificates(e), ReadOnly: e.ReadOnly,
	}
	for name, s := range e.Settings {
		out.Settings[name] = shownSetting{Value: printable(name, s.Value), From: s.Source, Unclear: s.Unclear}
	}
	if e.Unclear != nil {
		out.Problem = e.Unclear.Error()
		return out
	}
	var problems []string
	inspect := func(path string, err error) (found *disk.Dir) {
		if err == nil && path != "" {
			found = &disk.Dir{}
			*found, err = disk.Inspect(m.Path(path))
			found.Path = path
		}
		if err != nil {
			problems = append(problems, err.Error())
		}
		return found
	}
	out.Data, out.WAL = inspect(e.DataDir()), inspect(e.WALDir())
	if len(problems) == 0 {
		if _, err := m.Whose(e); err != nil && !errors.Is(err, host.ErrNoIdentity) {
			problems = append(problems, err.Error())
		}
	}
	out.Problem = strings.Join(problems, "; ")
	return out
}

// printable returns a setting's value without secrets: passwords, also those in URLs.
func printable(flag, value string) string {
	if strings.HasSuffix(flag, "password") && value != "" {
		return "(not shown)"
	}
	all := strings.Split(value, ",")
	for i, part := range all {
		name, raw, named := strings.Cut(part, "=")
		if !named || !strings.Contains(raw, "://") {
			name, raw, named = "", part, false
		}
		if u, err := url.Parse(raw); err == nil && u.User != nil && u.Host != "" {
			raw = u.Redacted()
		}
		if all[i] = raw; named {
			all[i] = name + "=" + raw
		}
	}
	return strings.Join(all, ",")
}

// printFields omits missing parts.
func (s shownMachine) printFields(p *term.Page, now time.Time) {
	var fields []string
	for _, e := range s.Etcds {
		fields = append(fields, e.fields(now)...)
	}
	var parts, commands, places []string
	for _, part := range s.Parts {
		text := part.Program + ": " + string(part.Kind) + " " + part.File + heldText(part.Held)
		if len(part.EtcdServers) > 0 {
			text += ", uses " + strings.Join(part.EtcdServers, ", ")
		}
		parts = append(parts, text)
	}
	if s.NoEtcd != "" {
		commands = []string{s.NoEtcd}
	} else if s.Owner != nil {
		commands = []string{s.Owner.Name + " owns this machine's etcd (" + s.Owner.Evidence +
			"): steward backs it up and changes nothing"}
		for _, op := range host.Operations {
			commands = append(commands, "to "+string(op)+": "+s.Owner.Commands[string(op)])
		}
	}
	for _, place := range s.Places {
		pki := "; no certificates found"
		if place.PKI != nil {
			pki = "; with " + place.PKI.Cert
		}
		places = append(places, "etcd as "+string(place.Kind)+", "+place.File+" ("+place.Why+pki+")")
	}
	fields = append(fields, term.RepeatedFields("Control plane", parts)...)
	fields = append(fields, term.RepeatedFields("Distribution", commands)...)
	fields = append(fields, term.RepeatedFields("Prepared for", places)...)
	fields = append(fields, term.RepeatedFields("Problems", s.Problems)...)
	if len(s.Missed) > 0 {
		fields = append(fields, "Way out", strings.Join(s.Missed, ", ")+": "+host.WayOut)
	}
	if len(fields) == 0 {
		fields = []string{"etcd", "none found on this machine"}
	}
	p.Fields(fields...)
}

func (e shownEtcd) fields(now time.Time) []string {
	what := e.Name + ": " + string(e.Kind) + " " + e.Unit + e.Manifest
	if e.Kind == host.Container {
		what += "of " + e.Runtime + ", " + e.Container
	} else if e.Container != "" {
		what += ", container " + e.Container
	}
	value := func(flag string) string {
		if e.Settings[flag].Unclear != "" {
			return "unclear"
		}
		return strings.ReplaceAll(e.Settings[flag].Value, ",", ", ")
	}
	var certificates []string
	for _, c := range e.Certificates {
		certificates = append(certificates, c.Use+": "+c.Path+", "+expiry(c, now))
	}
	return append([]string{
		"etcd", what + heldText(e.Held),
		"  Member", cmp.Or(e.Member, "unclear"),
		"  Files", strings.Join(e.Files, ", "),
		"  Data", folderText(e.Data),
		"  WAL", folderText(e.WAL),
		"  Client URLs", value("listen-client-urls"),
		"  Advertised", value("advertise-client-urls"),
		"  Peer URLs", value("listen-peer-urls"),
		"  Advertised", value("initial-advertise-peer-urls"),
		"  Initial cluster", value("initial-cluster"),
		"  Ignored", strings.Join(e.Ignored, ", "),
		"  Unclear", e.unclear(),
		"  Not changed", e.ReadOnly,
		"  Problem", e.Problem,
	}, term.RepeatedFields("  Certificates", certificates)...)
}

// unclear returns the settings that cannot be determined from files, by their reasons.
func (e shownEtcd) unclear() string {
	flags := map[string][]string{}
	for flag, s := range e.Settings {
		if s.Unclear != "" {
			flags[s.Unclear] = append(flags[s.Unclear], flag)
		}
	}
	var all []string
	for _, why := range slices.Sorted(maps.Keys(flags)) {
		slices.Sort(flags[why])
		all = append(all, strings.Join(flags[why], ", ")+": "+why)
	}
	return strings.Join(all, "; ")
}

func heldText(held bool) string {
	if held {
		return ", kept from starting"
	}
	return ""
}

func folderText(f *disk.Dir) string {
	switch {
	case f == nil:
		return ""
	case !f.Exists:
		return f.Path + ", does not exist"
	}
	text := fmt.Sprintf("%s, %s, mode %04o", f.Path, f.Owner, f.Mode)
	if f.Mount {
		text += ", a mount point"
	}
	if f.Empty {
		text += ", empty"
	}
	return text
}

func expiry(c host.Certificate, now time.Time) string {
	switch days := int(c.NotAfter.Sub(now).Hours() / 24); {
	case c.Err != "":
		return c.Err
	case c.NotAfter.Before(now):
		return "expired on " + c.NotAfter.UTC().Format(time.DateOnly)
	default:
		return fmt.Sprintf("valid until %s (%d days)", c.NotAfter.UTC().Format(time.DateOnly), days)
	}
}
