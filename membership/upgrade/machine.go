package upgrade

import (
	"bytes"
	"cmp"
	"context"
	"debug/elf"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"etcd-steward/internal/atomicfile"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/conf"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/input"
	"etcd-steward/internal/rootdir"
	"etcd-steward/internal/term"
	"etcd-steward/membership/rolling"
)

// A Source says what puts a version of etcd in place. If it has no binary, image or command, a person does.
type Source struct {
	// Binary is copied over the program of a unit.
	Binary string `json:"binary,omitempty"`
	// Image is written into the manifest of a static pod.
	Image string `json:"image,omitempty"`
	// Command is run by the shell, with the wanted version in VersionVariable.
	Command string `json:"command,omitempty"`
	// Dir is where Command runs, also when a later command in another directory resumes or rolls back.
	Dir string `json:"dir,omitempty"`
	// Manual forgets the source of an earlier run.
	Manual bool `json:"manual,omitempty"`
}

// VersionVariable tells the command of a source which version to install, also on the way back.
const VersionVariable = "STEWARD_ETCD_VERSION"

func (s Source) byHand() bool { return s.Binary == "" && s.Image == "" && s.Command == "" }

// A machine has the member of a part.
type machine struct {
	host    *host.Machine
	etcd    *host.Workload
	control *control.Control
}

func (p *Part) detect() (*machine, error) {
	control := *p.site.Control
	m := host.Detect(control.Machine.Root)
	if err := m.Refuse(host.Other); err != nil {
		return nil, err
	}
	e := rolling.EtcdOf(m, p.basis.ClusterID, p.own.ID)
	if e == nil {
		return nil, fail.Refused(fmt.Errorf("this machine does not have the data of %s", p.own.Short()),
			hint.F("{steward config show}"))
	}
	control.Machine = m
	return &machine{m, e, &control}, nil
}

// Preview returns what the plan will change on this machine, or why it cannot. It changes nothing.
func (p *Part) Preview(ctx context.Context) (lines []string, err error) {
	lines, warnings, err := p.Inspect(ctx)
	for _, text := range warnings {
		lines = append(lines, string(term.Labelled)+text)
	}
	return lines, err
}

// Inspect is Preview with the warnings apart from the changes.
func (p *Part) Inspect(ctx context.Context) (lines, warnings []string, err error) {
	if p.basis.To.Includes(p.own.Version) {
		return []string{fmt.Sprintf("%s runs etcd %s already", p.own.Short(), p.own.Version)}, nil, nil
	}
	m, err := p.detect()
	if err != nil {
		return nil, nil, err
	}
	source := p.record.Source
	how, err := m.checkSource(ctx, source, p.basis.To)
	if err != nil {
		return nil, nil, err
	}
	changes, err := m.changesFor(p.basis.Hop, source)
	if err != nil {
		return nil, nil, err
	}
	if lines = []string{how}; len(changes) > 0 {
		lines = append(lines, "settings: "+Describe(changes))
	}
	gateway := m.etcd.Settings["enable-grpc-gateway"]
	if err := rolling.CheckGracefulStop(p.own.Version.String(), gateway.Value == "" || gateway.On()); err != nil {
		warnings = append(warnings, err.Error())
	}
	for _, other := range m.host.Etcds {
		if other.SameAs(m.etcd) || other.Container || m.etcd.Container || other.Path != m.etcd.Path {
			continue
		}
		shared := fmt.Sprintf("%s also runs %s", other.Label(), other.Path)
		if p.basis.Down() {
			return nil, nil, fail.Refused(errors.New(shared+", and would not start with an older minor version"),
				"give each etcd its own copy of the program")
		}
		warnings = append(warnings, shared+"; upgrade its cluster next")
	}
	return lines, warnings, m.checkRevocationLists(p.basis.Hop)
}

// checkSource describes how a version will be put in place.
func (m *machine) checkSource(ctx context.Context, s Source, to Version) (string, error) {
	e := m.etcd
	switch {
	case s.Binary != "" && (e.Kind != host.Unit || e.Container || !filepath.IsAbs(e.Path)):
		return "", fail.New(fail.Usage, fmt.Errorf("%s does not run a program file of this machine",
			e.Label()), "pass --image for a static pod, or --install-command")
	case s.Binary != "":
		_, v, err := checkBinary(ctx, s.Binary, to)
		return fmt.Sprintf("%s (etcd %s) replaces %s, which is kept", s.Binary, v, e.Path), err
	case s.Image != "" && e.Kind != host.StaticPod:
		return "", fail.New(fail.Usage, fmt.Errorf("%s is not a static pod", e.Label()),
			"pass --etcd-binary or --install-command")
	case s.Image != "":
		future := *e
		future.Image = s.Image
		if v, _ := control.EtcdVersion(ctx, m.host, &future); v != nil {
			if err := checkRelease(s.Image, v.String(), to); err != nil {
				return "", err
			}
		}
		return fmt.Sprintf("%s replaces %s in %s; pull it now", s.Image, e.Image, e.Manifest), e.Changeable()
	case s.Command != "":
		return fmt.Sprintf("this command installs etcd %s: %s", to, s.Command), nil
	}
	return fmt.Sprintf("you put etcd %s in place when this command asks for it", to), nil
}

// checkBinary returns the real path and the version of a program that can be installed.
func checkBinary(ctx context.Context, file string, to Version) (path, version string, err error) {
	path, v, err := control.ProgramVersion(ctx, file)
	if err != nil {
		return "", "", fail.New(fail.Usage, err,
			"pass an etcd that only root can change: install -o root -m 755 ETCD /root/etcd")
	}
	// A script would hide how etcd is started, or run the file that it replaces.
	program, err := elf.Open(path)
	if err != nil {
		return "", "", fail.New(fail.Usage, fmt.Errorf("%s is not a compiled program: %w", file, err),
			"pass etcd itself, or use --install-command")
	}
	_ = program.Close()
	return path, v.String(), checkRelease(file, v.String(), to)
}

func checkRelease(what, reported string, to Version) error {
	v, err := ParseVersion(reported)
	if err != nil || !to.Includes(v) {
		return fail.Refused(fmt.Errorf("%s is etcd %s, but the plan leads to %s", what, reported, to),
			"pass etcd "+to.String())
	}
	return CheckTarget(v)
}

// changesFor returns the changes of settings that a hop needs, and refuses if steward cannot make them.
func (m *machine) changesFor(hop Hop, s Source) (map[string]string, error) {
	e, settings := m.etcd, map[string]string{}
	if e.Unclear != nil {
		return nil, fail.Refused(fmt.Errorf("cannot determine the settings of %s: %w", e.Label(), e.Unclear),
			hint.F("{steward config show}"))
	}
	for flag, setting := range e.Settings {
		// etcd ignores an empty variable, but not an empty flag.
		if setting.Value != "" || setting.Unclear != "" || setting.Origin.Kind == conf.InCommand {
			settings[flag] = setting.Value
		}
	}
	changes, err := hop.Translate(settings)
	if err != nil || len(changes) == 0 {
		return nil, err
	}
	// In a config file, names and types differ from those of the flags. A pod would restart twice.
	editable := e.Config == "" && e.Changeable() == nil && !e.Fixed && (e.Kind == host.Unit || s.Image != "")
	file := cmp.Or(e.Config, e.Manifest)
	for flag := range changes {
		if value, set := settings[flag]; set {
			editable = editable && value != "" && e.Settings[flag].Origin.Kind != conf.InScript
			file = cmp.Or(file, e.Settings[flag].Source)
		}
	}
	if editable {
		return changes, nil
	}
	advice := "edit " + file + ", then repeat the command; the running version accepts the changes"
	if e.Kind == host.StaticPod && e.Config == "" && s.Image == "" {
		advice = "pass --image, and steward changes both at once"
	}
	return nil, fail.Refused(fmt.Errorf("etcd %s needs other settings for %s: %s", hop.To, e.Label(),
		Describe(changes)), advice)
}

const maxRevocationList = 64 << 20

// checkRevocationLists refuses a list in PEM, with which etcd 3.6 rejects every certificate.
func (m *machine) checkRevocationLists(hop Hop) error {
	for _, flag := range []string{"client-crl-file", "peer-crl-file"} {
		if !hop.Up() || m.etcd.Value(flag) == "" {
			continue
		}
		file, err := m.etcd.HostPath(m.etcd.Value(flag))
		if err != nil {
			return err
		}
		text, err := rootdir.ReadFile(m.host.Path(file), maxRevocationList)
		if err != nil {
			return fmt.Errorf("read the %s: %w", flag, err)
		}
		if bytes.Contains(text, []byte("-----BEGIN X509 CRL")) {
			return fail.Refused(fmt.Errorf("%s is in PEM, and etcd %s would reject every certificate", file,
				hop.To), hint.F("{openssl crl -in %[1]s -outform DER -out %[1]s}", file))
		}
	}
	return nil
}

// keptProgram returns where a program is kept while another one has its name.
func keptProgram(path, tag string) string { return path + ".steward-" + tag }

// maxProgram is several times the size of etcd.
const maxProgram = 256 << 20

// replaceProgram copies a file over a program by one rename. The program, or the link to it, is kept.
func replaceProgram(path, file, tag string) error {
	text, err := input.ReadFile(file, maxProgram)
	if err != nil {
		return err
	}
	if err := os.Link(path, keptProgram(path, tag)); err != nil && !errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("keep the previous program: %w", err)
	}
	if err := cmp.Or(atomicfile.SyncDir(filepath.Dir(path)), atomicfile.RemoveLeftovers(path)); err != nil {
		return err
	}
	return atomicfile.WriteWith(path, text, func(f *os.File) error { return f.Chmod(0o755) })
}

// restoreProgram undoes replaceProgram, also if that did nothing.
func restoreProgram(path, tag string) error {
	switch err := os.Rename(keptProgram(path, tag), path); {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return err
	}
	return atomicfile.SyncDir(filepath.Dir(path))
}
