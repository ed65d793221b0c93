package control

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"net/url"
	"os"
	"path"
	"slices"
	"strings"

	"etcd-steward/internal/atomicfile"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/conf"
	"etcd-steward/internal/host/disk"
)

const (
	forceFlag = "force-new-cluster"
	// forceText begins the drop-in. A second forced start would lose the last writes of the first one.
	forceText = "# Written by steward for one start.\n[Service]\nRestart=no\n"
)

// forceFiles returns the drop-in of a forced unit, and the copy of its config file. A reboot removes both.
func forceFiles(w *host.Workload) (dropIn, config string) {
	name := path.Join("/run/systemd/system", w.Unit+".d", "zzz-steward-force")
	return name + ".conf", name + ".yaml"
}

// ForceNewCluster sets force-new-cluster for the next start of an etcd that is held, until
// UndoForceNewCluster. If the flag was left in the configuration, it is removed there for good. w is updated.
//
// A unit gets a drop-in. Static pods and containers are changed by Configure. Their flag outlives a reboot,
// so they also get another client port: an etcd without clients has no writes that a second start could lose.
//
// An etcd that reads a config file ignores the environment, and is pointed to a copy of that file. If that is
// impossible, as in a script, the file itself is changed until UndoForceNewCluster.
func ForceNewCluster(ctx context.Context, m *host.Machine, w *host.Workload, tag string) error {
	if _, err := Configure(m, w, map[string]string{forceFlag: ""}, tag+"-left"); err != nil {
		return err
	}
	if w.Kind == host.Unit {
		if err := writeForceFiles(m, w); err != nil {
			return fmt.Errorf("force %s: %w", w.Label(), err)
		}
		now, err := reload(m, w)
		if *w = *now; err != nil || w.Value(forceFlag) != "" {
			return err
		}
	}
	changes := map[string]string{forceFlag: "true"}
	// A container with its own network can be checked at its published ports only.
	if w.Kind == host.StaticPod || !w.Container || w.Network == "host" {
		urls, err := onFreePort(ctx, w.URLs("listen-client-urls"))
		if err != nil {
			return fmt.Errorf("force %s: %w", w.Label(), err)
		}
		changes["listen-client-urls"] = urls
	}
	if err := useConfigCopy(editor{m, tag}, w, changes); err != nil {
		return fmt.Errorf("force %s: %w", w.Label(), err)
	}
	_, err := Configure(m, w, changes, tag) // a copy has them already
	return err
}

func writeForceFiles(m *host.Machine, w *host.Workload) error {
	dropIn, config := forceFiles(w)
	dir, text := m.Path(path.Dir(dropIn)), forceText
	//nolint:gosec // etcd's user reads the copy, whatever the umask is.
	if err := errors.Join(disk.MkdirAll(dir, 0o755), os.Chmod(dir, 0o755)); err != nil {
		return err
	}
	switch {
	case w.Container:
	case w.Config == "":
		text += "Environment=" + conf.FlagVariable(forceFlag) + "=1\n"
	case !w.Fixed:
		if err := copyConfig(m, w, config, map[string]string{forceFlag: "true"}); err != nil {
			return err
		}
		text += execWithConfig(w, config)
	}
	return atomicfile.Write(m.Path(dropIn), []byte(text), 0o644)
}

// onFreePort returns a list of URLs with the same hosts and a port that is not in use.
func onFreePort(ctx context.Context, urls []string) (string, error) {
	l, err := new(net.ListenConfig).Listen(ctx, "tcp", ":0")
	if err != nil {
		return "", err
	}
	_, port, err := net.SplitHostPort(l.Addr().String())
	var moved []string
	seen := map[string]bool{}
	for _, raw := range urls {
		u, err := url.Parse(raw)
		if err == nil && strings.HasPrefix(u.Scheme, "http") && !seen[u.Hostname()] {
			seen[u.Hostname()] = true
			moved = append(moved, u.Scheme+"://"+net.JoinHostPort(u.Hostname(), port))
		}
	}
	return strings.Join(moved, ","), errors.Join(err, l.Close())
}

// UndoForceNewCluster undoes ForceNewCluster, also one that was interrupted. w is updated. Systemd needs
// Control.Reload.
func UndoForceNewCluster(m *host.Machine, w *host.Workload, tag string) error {
	if w.Kind == host.Unit {
		dropIn, config := forceFiles(w)
		for _, file := range []string{dropIn, config} {
			if err := os.Remove(m.Path(file)); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return fmt.Errorf("remove %s from %s: %w", forceFlag, w.Label(), err)
			}
		}
	}
	if err := UndoEdits(m, tag, EditsOf(m, w, tag)); err != nil {
		return err
	}
	_, err := Configure(m, w, map[string]string{forceFlag: ""}, tag+"-left")
	if err != nil || w.Config == "" {
		return err
	}
	if err := os.Remove(m.Path(configCopy(w.Config))); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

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
