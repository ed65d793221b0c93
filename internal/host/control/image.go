package control

import (
	"fmt"
	"strconv"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/conf"
)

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
