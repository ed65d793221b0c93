package control

import (
	"bytes"
	"fmt"
	"net/url"
	"path"
	"strings"
	"text/template"

	"github.com/coreos/go-semver/semver"

	"etcd-steward/internal/host/conf"
)

// manifest is a static pod as kubeadm writes it. Kubeadm reads the members' client URLs from its annotation.
var manifest = template.Must(template.New("").Funcs(template.FuncMap{
	"scalar": conf.YAMLScalar, "escapeDollars": escapeDollars,
}).Parse(
	`{{define "probe"}}
        port: {{.}}
        scheme: HTTP
      initialDelaySeconds: 10
      periodSeconds: 10
      timeoutSeconds: 15
{{- end -}}
# Written by steward.
apiVersion: v1
kind: Pod
metadata:
{{- with index .Settings "advertise-client-urls"}}
  annotations:
    kubeadm.kubernetes.io/etcd.advertise-client-urls: {{scalar .}}
{{- end}}
  labels:
    component: etcd
    tier: control-plane
  name: {{.Name}}
  namespace: kube-system
spec:
  containers:
  - command:
    - etcd
{{- range $flag, $value := .Settings}}
    - {{scalar (printf "--%s=%s" $flag (escapeDollars $value))}}
{{- end}}
    image: {{scalar .Image}}
    imagePullPolicy: IfNotPresent
{{- with .MetricsPort}}
    livenessProbe:
      failureThreshold: 8
      httpGet:
        host: 127.0.0.1
        path: {{$.Live}}
{{- template "probe" .}}
{{- end}}
    name: {{.Name}}
{{- with .MetricsPort}}
    readinessProbe:
      failureThreshold: 3
      httpGet:
        host: 127.0.0.1
        path: {{$.Ready}}
        port: {{.}}
        scheme: HTTP
      periodSeconds: 1
      timeoutSeconds: 15
{{- end}}
    resources:
      requests:
        cpu: 100m
        memory: 100Mi
{{- with .MetricsPort}}
    startupProbe:
      failureThreshold: 24
      httpGet:
        host: 127.0.0.1
        path: {{$.Ready}}
{{- template "probe" .}}
{{- end}}
    volumeMounts:
{{- range $name, $dir := .Dirs}}
    - mountPath: {{scalar $dir}}
      name: {{$name}}
{{- end}}
  hostNetwork: true
  priority: 2000001000
  priorityClassName: system-node-critical
  securityContext:
    seccompProfile:
      type: RuntimeDefault
  volumes:
{{- range $name, $dir := .Dirs}}
  - hostPath:
      path: {{scalar $dir}}
      type: DirectoryOrCreate
    name: {{$name}}
{{- end}}
status: {}
`))

// escapeDollars keeps the kubelet from expanding $$ and $(NAME) in an argument or a variable.
func escapeDollars(value string) string { return strings.ReplaceAll(value, "$", "$$") }

func newManifest(name, image string, settings map[string]string) ([]byte, error) {
	var b bytes.Buffer
	live, ready := probePaths(image)
	err := manifest.Execute(&b, map[string]any{
		"Name": name, "Image": image, "Settings": settings, "Dirs": podDirs(settings),
		"MetricsPort": metricsPort(settings), "Live": live, "Ready": ready,
	})
	return b.Bytes(), err
}

// probePaths returns kubeadm's paths if the image's etcd is known to serve them, and else those that every
// version has.
func probePaths(image string) (live, ready string) {
	if found := imageVersion.FindStringSubmatch(image); found != nil {
		if v, err := semver.NewVersion(found[1]); err == nil && !v.LessThan(*semver.New("3.5.11")) {
			return "/livez", "/readyz"
		}
	}
	return "/health?exclude=NOSPACE&serializable=true", "/health?serializable=false"
}

// podDirs returns the directories of the machine that a pod with these settings needs, by the names of their
// volumes. None is inside another one.
func podDirs(settings map[string]string) map[string]string {
	dirs := map[string]string{"etcd-data": settings["data-dir"]}
	covered := func(dir string) bool {
		for _, d := range dirs {
			if dir == d || strings.HasPrefix(dir, d+"/") {
				return true
			}
		}
		return false
	}
	if wal := settings["wal-dir"]; wal != "" && !covered(path.Dir(wal)) {
		// etcd replaces the directory itself, which must not be a mount point
		dirs["etcd-wal"] = path.Dir(wal)
	}
	name := "etcd-certs"
	for _, flag := range pkiFlags {
		if dir := path.Dir(settings[flag]); settings[flag] != "" && !covered(dir) {
			dirs[name] = dir
			name = fmt.Sprintf("etcd-certs-%d", len(dirs))
		}
	}
	return dirs
}

// metricsPort returns the port at which etcd serves metrics on loopback without TLS; "" if there is none, and
// so nothing to probe.
func metricsPort(settings map[string]string) string {
	for _, raw := range conf.SplitList(settings["listen-metrics-urls"]) {
		if u, err := url.Parse(raw); err == nil && u.Scheme == "http" && u.Hostname() == "127.0.0.1" &&
			u.Port() != "" {
			return u.Port()
		}
	}
	return ""
}
