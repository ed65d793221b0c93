package kit

import (
	"bytes"
	"errors"
	"io"
	"path"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"etcd-steward/internal/host"
	"etcd-steward/internal/host/cmdline"
	"etcd-steward/internal/host/conf"
)

// addWorkloads adds what defines the machine's programs, and what their settings name.
func (c *collector) addWorkloads(m *host.Machine) {
	all := slices.Concat(m.Etcds, m.Parts)
	if m.Kubelet != nil {
		all = append(all, *m.Kubelet)
		if m.Kubelet.Settings["config"].Value == "" {
			c.add("/var/lib/kubelet/config.yaml")
		}
	}
	for i := range all {
		w := &all[i]
		if w.Kind == host.Container {
			c.missing["container "+w.Name] = "defined only in " + w.Runtime +
				": create it again (RKE1: rke up)"
		}
		for _, file := range w.Files {
			c.add(file)
		}
		for _, s := range []conf.Settings{w.Settings, w.Etcdctl} {
			c.addSettings(s, w)
		}
		if w.Program == "etcd" && w.Value("cert-file") != "" {
			c.addEtcdctlPair(w, m.Hostname)
		}
		c.followDocuments()
	}
	c.addPods(m.Manifests)
}

// addEtcdctlPair adds the certificate and key that `tls enable` issues for etcdctl. Often no setting names
// them, so each of their conventional paths is tried.
func (c *collector) addEtcdctlPair(e *host.Workload, hostname string) {
	node := strings.TrimSuffix(strings.TrimPrefix(path.Base(e.Value("cert-file")), "member-"), ".pem")
	secondEtcd := conf.PlainCerts(path.Join(conf.PlainCertDir, e.Name))
	for _, usual := range append(conf.CertConventions(node), conf.KubesprayCerts(hostname), secondEtcd) {
		if c.Exists(usual.Admin.Cert) {
			c.add(usual.Admin.Cert)
			c.add(usual.Admin.Key)
		}
	}
}

// enabledUnits returns the units in a kit's places that start with the machine.
func enabledUnits(t conf.Tree) (all []string) {
	const dir = "/etc/systemd/system"
	for _, target := range t.List(dir) {
		if !strings.HasSuffix(target, ".wants") {
			continue
		}
		for _, unit := range t.List(path.Join(dir, target)) {
			if Allowed(path.Join(dir, unit)) {
				all = append(all, unit)
			}
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// addSettings adds the files that settings name: one, several with commas, or with further text after a
// colon, as in --tls-sni-cert-key.
func (c *collector) addSettings(settings conf.Settings, by *host.Workload) {
	for flag, s := range settings {
		if flag == "data-dir" || flag == "wal-dir" || flag == "root-dir" {
			continue
		}
		for _, value := range conf.SplitList(s.Value) {
			value, _, _ = strings.Cut(value, ":")
			if !path.IsAbs(value) {
				continue
			}
			real, ok := c.locate(value, by)
			if !ok {
				continue
			}
			c.addSetting(flag, s.Source, real, by)
			if _, in := c.entries[real]; in || c.missing[real] != "" {
				c.uses = append(c.uses,
					Use{Workload: by.Name, Program: by.Program, Flag: flag, Path: real})
			}
		}
	}
}

// isKeySetting reports whether a flag, or a field of a configuration, names a private key with which a
// program identifies itself. With the keys of the cluster-signing flags it only signs.
func isKeySetting(name string) bool {
	if strings.HasPrefix(name, "cluster-signing-") {
		return false
	}
	name = strings.ToLower(strings.ReplaceAll(name, "-", ""))
	return strings.HasSuffix(name, "keyfile") || strings.HasSuffix(name, "clientkey") ||
		name == "key" || name == "tlssnicertkey"
}

// addPods adds all manifests of static pods, also of load balancers, and their configurations on the machine.
func (c *collector) addPods(dir string) {
	for _, name := range c.List(dir) {
		if strings.HasPrefix(name, ".") {
			continue // the kubelet does not read it either
		}
		file := path.Join(dir, name)
		c.add(file)
		text, err := c.Read(file)
		var pod cmdline.Pod
		if err != nil || yaml.Unmarshal(text, &pod) != nil {
			continue
		}
		for _, v := range pod.Spec.Volumes {
			// /etc itself, and a directory directly below it, is no program's own
			file := path.Clean(v.HostPath.Path)
			if strings.Count(file, "/") > 2 || strings.HasSuffix(file, ".conf") {
				c.add(file)
			}
		}
	}
}

// Limits of a YAML file whose references are followed: of its documents and of its bytes. A parsed document
// takes many times its size.
const (
	maxDocuments = 64
	maxDocument  = 256 << 10
)

// document is a file that can name others, and the program that reads it.
type document struct {
	file string
	by   viewer
}

// followDocuments adds the files that the added ones name, and what those name in turn. At any time, only one
// parsed document is in memory.
func (c *collector) followDocuments() {
	for len(c.queue) > 0 {
		next := c.queue[0]
		c.queue = c.queue[1:]
		c.followDocument(next.file, c.entries[next.file].Data, next.by)
	}
}

// followDocument adds the files that a configuration names, such as a kubeconfig's certificates. Manifests
// and units are followed by the settings in them.
func (c *collector) followDocument(file string, text []byte, by viewer) {
	if len(text) > maxDocument || bytes.Contains(text, []byte("-----BEGIN ")) ||
		!bytes.Contains(text, []byte(":")) {
		return
	}
	docs := yaml.NewDecoder(bytes.NewReader(text))
	for range maxDocuments {
		var n yaml.Node
		if err := docs.Decode(&n); err != nil {
			if !errors.Is(err, io.EOF) {
				return // no YAML
			}
			break
		}
		if len(n.Content) > 0 && n.Content[0].Kind == yaml.MappingNode && !isPod(n.Content[0]) {
			c.followNode(n.Content[0], file, by, 0)
		}
	}
}

func isPod(n *yaml.Node) bool {
	var kind struct {
		Kind string `yaml:"kind"`
	}
	return n.Decode(&kind) == nil && kind.Kind == "Pod"
}

// maxDepth is deeper than any configuration.
const maxDepth = 32

// followNode adds the files in a part of a document.
func (c *collector) followNode(n *yaml.Node, file string, by viewer, depth int) {
	if depth > maxDepth {
		return
	}
	for i, child := range n.Content {
		if child.Kind != yaml.ScalarNode {
			c.followNode(child, file, by, depth+1)
			continue
		}
		field := ""
		if n.Kind == yaml.MappingNode {
			if i%2 == 0 {
				continue // the name of a field
			}
			field = n.Content[i-1].Value
		}
		real, ok := "", false
		switch value := child.Value; {
		case strings.HasPrefix(value, "unix://") && field == "endpoint":
			c.missing[strings.TrimPrefix(value, "unix://")] = "socket of a key management service, which must run first"
		case path.IsAbs(value):
			real, ok = c.locate(value, by)
		case isFileField(field) && value != "" && len(value) < 256:
			// relative to the document, whose place on the machine is known
			real, ok = c.locate(path.Join(path.Dir(file), value), nil)
		}
		if ok {
			c.addSetting(field, file, real, by)
		}
	}
}

// isFileField reports whether a field names a file, which can be relative.
func isFileField(name string) bool {
	switch name {
	case "certificate-authority", "client-certificate", "client-key", "tokenFile", "path", "clientCAFile",
		"tlsCertFile", "tlsPrivateKeyFile", "kubeconfig", "kubeConfigFile":
		return true
	}
	return false
}
