package control

import (
	"fmt"
	"maps"
	"path"
	"slices"

	"etcd-steward/internal/atomicfile"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/conf"
)

// configCopy returns the path of the config file of a forced container. It is beside the original, where the
// container can see it.
func configCopy(original string) string { return original + ".steward-force" }

// copyConfig writes a copy of etcd's config file with changed settings.
func copyConfig(m *host.Machine, w *host.Workload, to string, changes map[string]string) error {
	text, err := readFile(m, w.Config)
	if err != nil {
		return err
	}
	for _, flag := range slices.Sorted(maps.Keys(changes)) {
		if text, err = conf.SetEtcdYAML(text, flag, changes[flag]); err != nil {
			return err
		}
	}
	return writeLike(m.Path(to), m.Path(w.Config), text, 0o600)
}

// execWithConfig returns the lines of a drop-in that name another config file. The last flag counts.
func execWithConfig(w *host.Workload, config string) string {
	return fmt.Sprintf("ExecStart=\nExecStart=%s %s\n", w.Service.Run.Entry.Value,
		conf.QuoteUnitWord("--config-file="+config, true))
}

// useConfigCopy points an etcd in a container to a changed copy of its config file, if it can.
func useConfigCopy(ed editor, w *host.Workload, changes map[string]string) error {
	if w.Config == "" || w.Fixed {
		return nil
	}
	inside, outside := configCopy(w.ConfigArg), configCopy(w.Config)
	mounted, _ := w.HostPath(inside) // it differs if the file is mounted without its directory
	// Without any argument, the command may be the image's own, which a flag would replace.
	if len(w.Launch.Args) == 0 || w.Kind == host.Unit && mounted != outside {
		return nil
	}
	if err := copyConfig(ed.Machine, w, outside, changes); err != nil {
		return err
	}
	if w.Kind == host.Unit {
		dropIn, _ := forceFiles(w)
		return atomicfile.Write(ed.Path(dropIn), []byte(forceText+execWithConfig(w, inside)), 0o644)
	}
	return ed.rewriteFile(w.File(), func(text []byte) ([]byte, error) {
		if mounted == outside {
			return setPodFlag(text, w, "config-file", inside)
		}
		return replaceHostPath(text, w.Config, outside)
	})
}

// replaceHostPath changes the path of a volume in the text of a manifest, if it has one with that path.
func replaceHostPath(text []byte, from, to string) ([]byte, error) {
	d, err := conf.ParseYAML(text)
	if err != nil {
		return nil, err
	}
	if volumes := conf.YAMLField(d.Root, "spec", "volumes"); volumes != nil {
		for _, v := range volumes.Content {
			if node := conf.YAMLField(v, "hostPath", "path"); node != nil && path.Clean(node.Value) == from {
				return d.Replace(node, conf.YAMLFlowScalar(to))
			}
		}
	}
	return text, nil
}
