package control

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"etcd-steward/internal/host"
	"etcd-steward/internal/host/conf"
)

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
