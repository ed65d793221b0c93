package control

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"path"
	"slices"
	"strings"
	"text/template"

	"github.com/coreos/go-semver/semver"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/conf"
)

// CreateEtcd writes what runs an etcd in a slot, but does not start it: a static pod is held, a unit not
// enabled. It adds missing settings as CompleteSettings does. Calling it again with the same tag returns the
// same edits.
func CreateEtcd(m *host.Machine, s Slot, settings map[string]string, tag string,
) (*host.Workload, []Edit, error) {
	if err := m.Refuse(host.Add); err != nil {
		return nil, nil, err
	}
	if err := checkChanges(settings, tag); err != nil {
		return nil, nil, err
	}
	all := maps.Clone(settings)
	if err := CompleteSettings(m, nil, s.Kind, nil, all); err != nil {
		return nil, nil, err
	}
	ed := editor{m, tag}
	var files []string
	var err error
	if s.Kind == host.StaticPod {
		files = []string{path.Join(m.ParkedDir(), path.Base(s.File))}
		err = ed.createPod(s, all, files[0])
	} else {
		// The unit is first: after a crash, the etcd is detected and can be completed or undone.
		files = []string{newUnitFile, s.File}
		err = ed.createUnit(s, all)
	}
	edits := ed.editsOf(files)
	if err != nil && len(edits) == 0 {
		return nil, nil, err
	}
	if err == nil {
		var e *host.Workload
		if e, err = host.Detect(m.Root).Etcd(s.Name); err == nil {
			if len(differences(e.Settings, all)) == 0 {
				return e, edits, nil
			}
			err = errors.New("etcd would not see exactly its settings")
		}
	}
	return nil, nil, fmt.Errorf("set up etcd: %w", errors.Join(err, UndoEdits(m, tag, edits)))
}

func (ed editor) createPod(s Slot, settings map[string]string, file string) error {
	if err := checkImage(s.Image); err != nil {
		return fail.New(fail.Usage, err, imageHint)
	}
	if ed.Tree().Exists(s.File) {
		return fail.Refused(fmt.Errorf("%s already exists, but steward finds no etcd that it runs", s.File),
			"check the file, and remove it")
	}
	text, err := newManifest(s.Name, s.Image, settings)
	if err != nil {
		return err
	}
	return ed.replaceFile(file, text, 0o600)
}

// createUnit writes the unit and its environment file. Other lines of that file stay.
func (ed editor) createUnit(s Slot, settings map[string]string) error {
	if len(ed.editsOf([]string{newUnitFile})) == 0 {
		if err := checkUnitFree(ed.Machine); err != nil {
			return err
		}
	}
	text, err := readFile(ed.Machine, s.File)
	if err != nil {
		return err
	}
	for _, flag := range slices.Sorted(maps.Keys(settings)) {
		text = setVariable(text, conf.FlagVariable(flag), settings[flag], false)
	}
	for _, flag := range FoundingFlags {
		text = setVariable(text, conf.FlagVariable(flag), "", false)
	}
	user := ""
	if name := newUser(ed.Machine, settings); name != "" {
		user = "User=" + name + "\n"
	}
	if err := ed.replaceFile(newUnitFile, fmt.Appendf(nil, `# Written by steward.
[Unit]
Description=etcd
Documentation=https://etcd.io/docs/
After=network-online.target
Wants=network-online.target

[Service]
Type=notify
%sEnvironmentFile=%s
ExecStart=%s
Restart=always
RestartSec=10s
LimitNOFILE=40000

[Install]
WantedBy=multi-user.target
`, user, s.File, s.Binary), 0o644); err != nil {
		return err
	}
	return ed.replaceFile(s.File, text, 0o640)
}

// newUser returns the user of a new unit: etcd if it exists and can read the keys, else "" for root, as for
// kubeadm's keys.
func newUser(m *host.Machine, settings map[string]string) string {
	if uid, gid, ok := findUser(m, "etcd"); ok &&
		Unreadable(m, uid, gid, settings["key-file"], settings["peer-key-file"]) == "" {
		return "etcd"
	}
	return ""
}

// PreviewEtcd returns the etcd that Configure or CreateEtcd would make with these settings. e is nil for a
// new one.
func PreviewEtcd(m *host.Machine, e *host.Workload, s Slot, settings map[string]string,
) (*host.Workload, error) {
	out := &host.Workload{Settings: conf.Settings{}}
	switch {
	case e != nil:
		*out = *e
		out.Settings = conf.Settings{}
		maps.Copy(out.Settings, e.Settings)
	case s.Kind == "":
		return nil, errors.New("preview: neither an etcd nor a slot for one")
	default:
		out.Name, out.Program, out.Kind, out.Unit = s.Name, "etcd", s.Kind, s.Unit
		if s.Kind == host.StaticPod {
			out.Manifest = s.File
		} else {
			out.User = newUser(m, settings)
		}
	}
	for flag, value := range settings {
		if value == "" {
			delete(out.Settings, flag)
		} else {
			out.Settings[flag] = conf.Setting{Value: value}
		}
	}
	return out, nil
}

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
