package control

import (
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/conf"
)

// maxRounds bounds how often files are changed and read again: a change can reveal another place that has the
// same setting.
const maxRounds = 8

// Configure changes settings of an etcd where that etcd takes them from: its environment file, its YAML file
// or its manifest, else a drop-in of its unit (zz-steward.conf, which systemd reads last). An empty value
// removes a setting. Everything else in the files stays. The previous files are kept, with ".steward-" and
// the tag in their names. Calling it again with the same tag returns the same edits, also after a crash. If
// etcd would not see exactly the changes, all of them are undone, and an error is returned. w is updated.
// Systemd needs Control.Reload.
func Configure(m *host.Machine, w *host.Workload, changes map[string]string, tag string) ([]Edit, error) {
	if err := m.Refuse(host.Other); err != nil {
		return nil, err
	}
	if err := checkChanges(changes, tag); err != nil {
		return nil, err
	}
	before, err := reload(m, w)
	if err != nil {
		return nil, err
	}
	ed, now := editor{m, tag}, before
	for range maxRounds + len(changes) {
		open := differences(now.Settings, changes)
		if len(open) == 0 {
			break
		}
		if err = ed.write(now, open, changes); err != nil {
			break
		}
		if now, err = reload(m, now); err != nil {
			break
		}
	}
	edits := ed.editsOf(append(EditableFiles(before), now.Files...))
	slices.SortFunc(edits, func(a, b Edit) int { return strings.Compare(a.Path, b.Path) })
	if err == nil && (len(differences(now.Settings, changes)) > 0 ||
		!before.Settings.EqualExcept(now.Settings, slices.Collect(maps.Keys(changes))...)) {
		err = errors.New("etcd would not see exactly the changes")
	}
	if err != nil {
		return nil, fmt.Errorf("configure %s: %w", w.Label(), errors.Join(err, UndoEdits(m, tag, edits)))
	}
	*w = *now
	return edits, nil
}

// SetEtcdServers changes which etcd an API server uses, like Configure. The kubelet restarts a static pod by
// itself; a unit needs Control.Reload and Restart.
func SetEtcdServers(m *host.Machine, w *host.Workload, urls []string, tag string) ([]Edit, error) {
	if len(urls) == 0 {
		return nil, errors.New("an API server without etcd does not start")
	}
	return Configure(m, w, map[string]string{"etcd-servers": strings.Join(urls, ",")}, tag)
}

// reload returns a workload as its files define it now.
func reload(m *host.Machine, w *host.Workload) (*host.Workload, error) {
	fresh := host.Detect(m.Root)
	for _, now := range slices.Concat(fresh.Etcds, fresh.Parts) {
		if now.SameAs(w) {
			if now.Unclear != nil {
				return w, fmt.Errorf("cannot determine its settings: %w", now.Unclear)
			}
			return &now, now.Changeable()
		}
	}
	return w, fmt.Errorf("%s no longer exists", w.Label())
}

// checkChanges refuses what could be more than one value in one line.
func checkChanges(changes map[string]string, tag string) error {
	if tag == "" || strings.ContainsAny(tag, "/\x00\n ") {
		return fmt.Errorf("configure: invalid tag %q", tag)
	}
	for flag, value := range changes {
		if flag == "" || flag == "config-file" ||
			strings.Trim(flag, "abcdefghijklmnopqrstuvwxyz0123456789-") != "" {
			return fmt.Errorf("configure: steward cannot change the flag %q", flag)
		}
		if strings.ContainsFunc(value, func(r rune) bool { return r < ' ' || r == 0x7f || r == 0xfffd }) {
			return fmt.Errorf("configure: the value of %s has a control character", flag)
		}
	}
	return nil
}

// differences returns the flags that do not have the values that they should, sorted.
func differences(now conf.Settings, changes map[string]string) []string {
	var open []string
	for _, flag := range slices.Sorted(maps.Keys(changes)) {
		if now[flag].Value != changes[flag] {
			open = append(open, flag)
		}
	}
	return open
}

// write changes the open flags once, as the files are now.
func (ed editor) write(w *host.Workload, open []string, changes map[string]string) error {
	switch {
	case w.Config != "":
		return ed.rewriteFile(w.Config, func(text []byte) (_ []byte, err error) {
			for _, flag := range open {
				if text, err = conf.SetEtcdYAML(text, flag, changes[flag]); err != nil {
					return nil, err
				}
			}
			return text, nil
		})
	case w.Program != "etcd" && w.Settings[open[0]].Origin.Repeated:
		return refuseRepeated(w, open[0])
	case w.Kind == host.StaticPod:
		return ed.rewriteFile(w.File(), func(text []byte) ([]byte, error) {
			return setPodFlags(ed.Machine, text, w, changes)
		})
	}
	u, err := newUnitEdit(ed, w)
	if err != nil {
		return err
	}
	for _, flag := range open {
		if err := u.setFlag(flag, w.Settings[flag], changes[flag]); errors.Is(err, errMoved) {
			break // the next round
		} else if err != nil {
			return err
		}
	}
	return u.write()
}

func refuseRepeated(w *host.Workload, flag string) error {
	return fail.Refused(fmt.Errorf("%s has --%s several times, and combines the values", w.Label(), flag),
		"merge them into one flag, then repeat the command")
}

// setPodFlags changes flags in the text of a manifest. Each change moves the text after it, so the flags are
// located again after each.
func setPodFlags(m *host.Machine, text []byte, w *host.Workload, changes map[string]string) ([]byte, error) {
	for range maxRounds * len(changes) {
		now, err := m.WithManifest(w, text)
		if err != nil {
			return nil, err
		}
		open := differences(now.Settings, changes)
		if len(open) == 0 {
			break
		}
		if text, err = setPodFlag(text, now, open[0], changes[open[0]]); err != nil {
			return nil, err
		}
	}
	return text, nil
}

// EditableFiles returns all files that a change of settings can rewrite or create.
func EditableFiles(w *host.Workload) []string {
	files := slices.Clone(w.Files)
	if w.Config != "" {
		files = append(files, w.Config)
	}
	if w.Service != nil {
		files = append(files, dropInPath(w.Unit, dropInName))
		files = append(files, w.PlainFiles...)
		for _, f := range w.Service.EnvFiles {
			files = append(files, f.Path)
		}
	}
	return files
}

func dropInPath(unitName, name string) string {
	return path.Join("/etc/systemd/system", unitName+".d", name)
}

// EditsOf returns the edits of a workload's files under a tag: what Configure, SetEtcdServers or CreateEtcd
// returned, or would have returned if it had not been interrupted.
func EditsOf(m *host.Machine, w *host.Workload, tag string) []Edit {
	return editor{m, tag}.editsOf(EditableFiles(w))
}

// SetImage is Configure for a static pod that also gets another image. Its manifest is written once, so it
// restarts once. The changes must be of settings in the manifest.
func SetImage(m *host.Machine, w *host.Workload, image string, changes map[string]string, tag string) error {
	if err := m.Refuse(host.Other); err != nil {
		return err
	}
	if err := checkChanges(changes, tag); err != nil {
		return err
	}
	before, err := reload(m, w)
	if err != nil {
		return err
	}
	if before.Kind != host.StaticPod || before.Config != "" && len(changes) > 0 {
		return fail.Refused(fmt.Errorf("%s has no manifest with its image and settings", w.Label()),
			"change it by hand")
	}
	return editor{m, tag}.rewriteFile(before.File(), func(text []byte) ([]byte, error) {
		y := &yamlText{}
		y.text, y.err = setPodFlags(m, text, before, changes)
		y.setValue(conf.YAMLScalar(image), "spec", "containers", strconv.Itoa(before.PodContainer), "image")
		if y.err != nil {
			return nil, y.err
		}
		now, err := m.WithManifest(before, y.text)
		if err == nil && (now.Image != image || len(differences(now.Settings, changes)) > 0) {
			err = fmt.Errorf("%s would not see the changes", w.Label())
		}
		return y.text, err
	})
}
