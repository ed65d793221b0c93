package control

import (
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/cmdline"
	"etcd-steward/internal/host/conf"
)

// ConfigureTLS is Configure for the TLS settings of an etcd or an API server. Values of flags that name files
// are paths of the machine, and are translated for containers. A static pod also gets missing mounts, probes
// that need no certificate, and kubeadm's annotation. Its manifest is written once, so it restarts once.
func ConfigureTLS(m *host.Machine, w *host.Workload, changes map[string]string, tag string) error {
	t, err := prepareTLS(m, w, changes, tag)
	if err != nil {
		return err
	}
	if t.manifest == nil || t.w.Config != "" { // before the manifest, which restarts the pod
		if _, err := Configure(m, w, t.changes, tag); err != nil || t.manifest == nil {
			return err
		}
	}
	if err := (editor{m, tag}).replaceFile(t.w.File(), t.manifest, 0o600); err != nil {
		return err
	}
	now, err := reload(m, w)
	*w = *now
	return err
}

// CheckTLS returns the error with which ConfigureTLS would refuse the changes. It changes nothing.
func CheckTLS(m *host.Machine, w *host.Workload, changes map[string]string) error {
	_, err := prepareTLS(m, w, changes, "check")
	return err
}

// A tlsEdit is a change of TLS settings that is not written yet.
type tlsEdit struct {
	m        *host.Machine
	w        *host.Workload
	changes  map[string]string // with the paths that the process sees
	mounts   []cmdline.Mount   // that a static pod lacks
	manifest []byte            // the new text; nil for a unit
}

func prepareTLS(m *host.Machine, w *host.Workload, changes map[string]string, tag string) (*tlsEdit, error) {
	if err := m.Refuse(host.Other); err != nil {
		return nil, err
	}
	if err := checkChanges(changes, tag); err != nil {
		return nil, err
	}
	now, err := reload(m, w)
	if err != nil {
		return nil, err
	}
	t := &tlsEdit{m: m, w: now, changes: map[string]string{}}
	maps.Copy(t.changes, changes)
	for _, step := range []func() error{t.translateFiles, t.checkFlags, t.editManifest} {
		if err := step(); err != nil {
			return nil, fmt.Errorf("configure %s: %w", w.Label(), err)
		}
	}
	return t, nil
}

// valueAfter returns a setting as it is after the change.
func (t *tlsEdit) valueAfter(flag string) string {
	if value, ok := t.changes[flag]; ok {
		return value
	}
	return t.w.Value(flag)
}

// translateFiles replaces paths of the machine by those of the container.
func (t *tlsEdit) translateFiles() error {
	flags := slices.DeleteFunc(slices.Sorted(maps.Keys(t.changes)),
		func(flag string) bool { return !strings.HasSuffix(flag, "file") || t.changes[flag] == "" })
	slices.SortStableFunc(flags, func(a, b string) int { // the mount of a directory serves those below it
		return len(path.Dir(t.changes[a])) - len(path.Dir(t.changes[b]))
	})
	for _, flag := range flags {
		file := path.Clean(t.changes[flag])
		if !path.IsAbs(file) {
			return fmt.Errorf("%s is not an absolute path: %s", flag, file)
		}
		if now, err := t.w.HostPath(t.w.Value(flag)); err == nil && now == file {
			t.changes[flag] = t.w.Value(flag)
			continue
		}
		inside, err := t.exposeFile(file)
		if err != nil {
			return err
		}
		t.changes[flag] = inside
	}
	return nil
}

// spareMounts is where a pod gets a directory whose own path is taken in the container.
const spareMounts = "/steward"

// exposeFile returns the path at which the process sees a file, and notes a missing mount. The directory must
// be mounted: the mount of a single file does not follow the rename that renews it.
func (t *tlsEdit) exposeFile(file string) (string, error) {
	dir, name := path.Dir(file), path.Base(file)
	if !t.w.Container {
		return file, nil
	}
	for _, m := range t.w.Mounts {
		one := cmdline.Process{Container: true, Mounts: []cmdline.Mount{m}}
		at, ok := one.Inside(dir)
		inside := path.Join(at, name)
		if back, _ := t.w.Outside(inside); ok && back == file && !t.mountsWithin(inside) {
			return inside, nil
		}
	}
	if t.w.Kind != host.StaticPod {
		return "", fail.Refused(fmt.Errorf("its container does not mount %s", dir),
			fmt.Sprintf("add -v %s:%[1]s:ro to the container's options, then repeat the command", dir))
	}
	m := cmdline.Mount{Host: dir, Inside: dir}
	if _, taken := t.w.Outside(dir); taken || t.mountsWithin(dir) || path.Dir(dir) == "/" {
		m.Inside = path.Join(spareMounts, dir)
	}
	t.mounts, t.w.Mounts = append(t.mounts, m), append(t.w.Mounts, m)
	return path.Join(m.Inside, name), nil
}

// mountsWithin reports whether the container has a mount at or below a path.
func (t *tlsEdit) mountsWithin(inside string) bool {
	return slices.ContainsFunc(t.w.Mounts,
		func(m cmdline.Mount) bool { return strings.HasPrefix(m.Inside+"/", inside+"/") })
}

// checkFlags refuses flags that cannot be rewritten, by changing them in memory.
func (t *tlsEdit) checkFlags() error {
	for _, flag := range differences(t.w.Settings, t.changes) {
		if t.w.Program != "etcd" && t.w.Settings[flag].Origin.Repeated {
			return refuseRepeated(t.w, flag)
		}
		if t.w.Kind != host.Unit || t.w.Config != "" {
			continue
		}
		u, err := newUnitEdit(editor{Machine: t.m}, t.w)
		if err == nil {
			err = u.setFlag(flag, t.w.Settings[flag], t.changes[flag])
		}
		if err != nil && !errors.Is(err, errMoved) {
			return err
		}
	}
	return nil
}

// SetEtcdctl makes the ETCDCTL_* variables in the files of an etcd's unit use https with a client
// certificate. It does nothing if there are none. It leaves those of a manifest, whose change would restart
// the pod.
func SetEtcdctl(m *host.Machine, e *host.Workload, ca, cert, key, tag string) error {
	if err := errors.Join(m.Refuse(host.Other), checkClientFiles(ca, cert, key, tag)); err != nil {
		return err
	}
	now, err := reload(m, e)
	if err != nil || now.Kind != host.Unit || len(now.Etcdctl) == 0 {
		return err
	}
	u, err := newUnitEdit(editor{m, tag}, now)
	if err != nil {
		return err
	}
	values := etcdctlValues(now.Etcdctl, ca, cert, key)
	for _, name := range slices.Sorted(maps.Keys(values)) {
		at, ok := now.Etcdctl[name]
		if !ok { // beside the others
			at = now.Etcdctl[slices.Max(slices.Collect(maps.Keys(now.Etcdctl)))]
		}
		switch kind := at.Origin.Kind; kind {
		case conf.InEnvFile, conf.InPlainFile:
			if err := u.setVariable(at.Source, name, values[name], kind == conf.InPlainFile); err != nil {
				return err
			}
		case conf.InEnvironment:
			u.setEnvironment(name, values[name])
		}
	}
	if err := u.write(); err != nil {
		return err
	}
	now, err = reload(m, e)
	*e = *now
	return err
}

func checkClientFiles(ca, cert, key, tag string) error {
	return checkChanges(map[string]string{"cacert": ca, "cert": cert, "key": key}, tag)
}

// etcdctlValues returns etcdctl's variables for TLS. Those of its version 2 are included if they are in use.
func etcdctlValues(have conf.Settings, ca, cert, key string) map[string]string {
	values := map[string]string{"ETCDCTL_CA_FILE": ca, "ETCDCTL_CERT_FILE": cert, "ETCDCTL_KEY_FILE": key}
	for _, name := range []string{"ETCDCTL_ENDPOINTS", "ETCDCTL_ENDPOINT"} {
		values[name] = withHTTPS(have[name].Value)
	}
	maps.DeleteFunc(values, func(name, _ string) bool { return have[name].Value == "" })
	values["ETCDCTL_CACERT"], values["ETCDCTL_CERT"], values["ETCDCTL_KEY"] = ca, cert, key
	return values
}

func withHTTPS(urls string) string { return strings.ReplaceAll(urls, "http://", "https://") }
