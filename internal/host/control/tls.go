package control

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/url"
	"path"
	"slices"
	"strconv"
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

// kubeadmURLs is the annotation from which kubeadm reads the client URL of a member.
const kubeadmURLs = "kubeadm.kubernetes.io/etcd.advertise-client-urls"

// inContainer returns the path of a field of the workload's container.
func (t *tlsEdit) inContainer(at ...string) []string {
	return append([]string{"spec", "containers", strconv.Itoa(t.w.PodContainer)}, at...)
}

// editManifest computes the new manifest of a static pod.
func (t *tlsEdit) editManifest() error {
	if t.w.Kind != host.StaticPod {
		return nil
	}
	y := &yamlText{}
	y.text, y.err = readFile(t.m, t.w.File())
	t.addMounts(y)
	if t.w.Program == "etcd" {
		for _, probe := range []string{"livenessProbe", "readinessProbe", "startupProbe"} {
			t.moveProbe(y, probe)
		}
		t.annotateURL(y)
	}
	if t.manifest = y.text; y.err != nil || t.w.Config != "" {
		return y.err
	}
	var err error
	if t.manifest, err = setPodFlags(t.m, y.text, t.w, t.changes); err != nil {
		return err
	}
	now, err := t.m.WithManifest(t.w, t.manifest)
	if err == nil && (len(differences(now.Settings, t.changes)) > 0 || len(now.Mounts) != len(t.w.Mounts) ||
		!t.w.Settings.EqualExcept(now.Settings, slices.Collect(maps.Keys(t.changes))...)) {
		err = errors.New("the pod would not see exactly the changes")
	}
	return err
}

func (t *tlsEdit) addMounts(y *yamlText) {
	for _, m := range t.mounts {
		name := "etcd-certs"
		for i := 2; bytes.Contains(y.text, []byte(name)); i++ {
			name = "etcd-certs-" + strconv.Itoa(i)
		}
		y.appendItem("mountPath: "+conf.YAMLScalar(m.Inside)+"\nname: "+name+"\nreadOnly: true",
			t.inContainer("volumeMounts")...)
		y.appendItem("hostPath:\n  path: "+conf.YAMLScalar(m.Host)+"\n  type: DirectoryOrCreate\nname: "+name,
			"spec", "volumes")
	}
}

// annotateURL updates kubeadm's annotation. Despite its name, kubeadm takes it for a single URL.
func (t *tlsEdit) annotateURL(y *yamlText) {
	at := []string{"metadata", "annotations", kubeadmURLs}
	old, urls := y.valueAt(at...), conf.SplitList(t.changes["advertise-client-urls"])
	if old == "" || len(urls) == 0 {
		return
	}
	best := slices.Index(urls, withHTTPS(old))
	if best < 0 {
		best = max(0, slices.Index(urls, old))
	}
	if urls[best] != old {
		y.setValue(conf.YAMLScalar(urls[best]), at...)
	}
}

// urlsAfter returns the URLs of a setting that have a scheme after the change.
func (t *tlsEdit) urlsAfter(flag, scheme string) (all []*url.URL) {
	for _, raw := range conf.SplitList(t.valueAfter(flag)) {
		if u, err := url.Parse(raw); err == nil && u.Scheme == scheme {
			all = append(all, u)
		}
	}
	return all
}

// probePort returns the number of the port that a probe connects to, or "".
func (t *tlsEdit) probePort(y *yamlText, probe string) string {
	port := y.valueAt(t.inContainer(probe, "httpGet", "port")...) +
		y.valueAt(t.inContainer(probe, "grpc", "port")...)
	for i := range y.countAt(t.inContainer("ports")...) {
		if port != "" && y.valueAt(t.inContainer("ports", strconv.Itoa(i), "name")...) == port {
			return y.valueAt(t.inContainer("ports", strconv.Itoa(i), "containerPort")...)
		}
	}
	return port
}

// probeBreaks reports whether a probe uses a port that has TLS after the change, without a certificate.
func (t *tlsEdit) probeBreaks(y *yamlText, probe string) bool {
	command := strings.ToLower(y.valueAt(t.inContainer(probe, "exec", "command")...))
	if strings.Contains(command, "cert") || command != "" && t.w.Etcdctl["ETCDCTL_CERT"].Value != "" {
		return false
	}
	for _, flag := range []string{"listen-client-urls", "listen-client-http-urls", "listen-metrics-urls"} {
		for _, u := range t.urlsAfter(flag, "https") {
			if t.probePort(y, probe) == u.Port() || strings.Contains(command, ":"+u.Port()) ||
				strings.Contains(command, "etcdctl") {
				return true
			}
		}
	}
	return false
}

// moveProbe directs a probe that mutual TLS would break to a metrics listener, as kubeadm does. It does so as
// soon as the port serves TLS, so that the kubelet is not a plaintext client.
func (t *tlsEdit) moveProbe(y *yamlText, probe string) {
	if !t.probeBreaks(y, probe) {
		return
	}
	to := t.metricsURL(y)
	field := func(name string) []string { return t.inContainer(probe, "httpGet", name) }
	page := y.valueAt(field("path")...)
	if !slices.ContainsFunc([]string{"/health", "/livez", "/readyz", "/metrics"},
		func(served string) bool { return strings.HasPrefix(page, served) }) {
		y.setValue("'/health?exclude=NOSPACE&serializable=true'", field("path")...)
	}
	y.removeKey(t.inContainer(probe, "exec")...)
	y.removeKey(t.inContainer(probe, "grpc")...)
	if !net.ParseIP(to.Hostname()).IsUnspecified() {
		y.setValue(conf.YAMLFlowScalar(to.Hostname()), field("host")...)
	}
	y.setValue(to.Port(), field("port")...)
	y.setValue("HTTP", field("scheme")...)
}

// metricsURL returns a metrics listener without TLS, and adds one to the changes if there is none.
func (t *tlsEdit) metricsURL(y *yamlText) *url.URL {
	const flag = "listen-metrics-urls"
	if have := t.urlsAfter(flag, "http"); len(have) > 0 {
		return have[0]
	}
	ip := "127.0.0.1"
	if y.valueAt("spec", "hostNetwork") != "true" { // the kubelet cannot reach the pod's loopback
		ip = "0.0.0.0"
	}
	port := 2381
	for port < 2400 && t.portTaken(strconv.Itoa(port)) {
		port++
	}
	u := &url.URL{Scheme: "http", Host: net.JoinHostPort(ip, strconv.Itoa(port))}
	t.changes[flag] = strings.TrimPrefix(t.valueAfter(flag)+","+u.String(), ",")
	return u
}

// portTaken reports whether an etcd of the machine names a port, or a process listens on it.
func (t *tlsEdit) portTaken(port string) bool {
	values := slices.Collect(maps.Values(t.changes))
	for _, e := range append([]host.Workload{*t.w}, t.m.Etcds...) {
		for _, s := range e.Settings {
			values = append(values, s.Value)
		}
	}
	if strings.Contains(strings.Join(values, ","), ":"+port) {
		return true
	}
	if t.m.Root != "/" { // its network is not this process's
		return false
	}
	l, err := new(net.ListenConfig).Listen(context.Background(), "tcp", "127.0.0.1:"+port)
	return err != nil || l.Close() != nil
}
