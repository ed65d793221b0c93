package control

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"etcd-steward/internal/address"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/conf"
)

// The unit of stewardd, and the files that SwitchDaemon writes.
const (
	daemonUnit    = "stewardd.service"
	daemonConfig  = "/etc/steward/steward.yaml"
	daemonDropIn  = "/etc/systemd/system/stewardd.service.d/zz-steward-tls.conf"
	watcherDropIn = "/etc/systemd/system/stewardd-credentials.path.d/zz-steward-tls.conf"
)

// SwitchDaemon makes this machine's configuration use https and a client certificate for the cluster of an
// etcd. If e is nil, that is the cluster of the machine's API servers. The daemon's user cannot read the key,
// so its unit gets the files as credentials. Without that unit, the configuration names them. A running
// daemon is restarted.
func (c *Control) SwitchDaemon(ctx context.Context, e *host.Workload, ca, cert, key, tag string) error {
	if err := checkClientFiles(ca, cert, key, tag); err != nil {
		return err
	}
	ed, y := editor{c.Machine, tag}, &yamlText{}
	y.text, y.err = readFile(c.Machine, daemonConfig)
	files := [][2]string{{"ca", ca}, {"cert", cert}, {"key", key}}
	installed, clusters := hasDaemon(c.Machine), y.countAt("clusters")
	var suffixes []string // of the credentials' names
	if clusters == 0 {
		suffixes = []string{""}
	}
	for i := range clusters {
		at := strconv.Itoa(i)
		if !isClusterOf(c.Machine, e, y, at) {
			continue
		}
		switchCluster(y, at, files, installed)
		suffix := ""
		if clusters > 1 {
			suffix = "." + cmp.Or(y.valueAt("clusters", at, "name"), "main")
		}
		suffixes = append(suffixes, suffix)
	}
	if y.err != nil {
		return fmt.Errorf("change %s: %w", daemonConfig, y.err)
	}
	if installed {
		if err := passCredentials(ed, files, suffixes); err != nil {
			return err
		}
	}
	if clusters > 0 {
		if err := ed.replaceFile(daemonConfig, y.text, 0o640); err != nil {
			return err
		}
	}
	return c.RestartDaemon(ctx)
}

// KeepDaemon keeps stewardd on plaintext until SwitchDaemon, although a CA file is installed. Its unit passes
// kubeadm's files as soon as they exist, and without endpoints the daemon then assumes https.
// UndoSwitchDaemon undoes it.
func (c *Control) KeepDaemon(ctx context.Context, ca, tag string) error {
	if err := checkChanges(nil, tag); err != nil || !hasDaemon(c.Machine) {
		return err
	}
	service, err := conf.LoadService(c.Machine.Tree(), daemonUnit)
	if err != nil {
		return err
	}
	passed := ""
	for _, e := range conf.ListEntries(service.Entries, "Service", "LoadCredential") {
		if file, ok := strings.CutPrefix(e.Value, "etcd-ca:"); ok {
			passed = file
		}
	}
	if passed == ca && !c.Machine.Tree().Exists(ca) {
		const missing = ":/run/steward/not-before-tls-is-enabled"
		if err := appendToDropIn(editor{c.Machine, tag}, daemonDropIn, "Service", []string{
			"LoadCredential=etcd-ca" + missing, "LoadCredential=etcd-cert" + missing,
			"LoadCredential=etcd-key" + missing,
		}); err != nil {
			return err
		}
	}
	return c.Services.Reload(ctx)
}

// isClusterOf reports whether an entry of the configuration is the cluster of an etcd, or of the API servers.
func isClusterOf(m *host.Machine, e *host.Workload, y *yamlText, at string) bool {
	endpoints := endpointURLs(y.valueAt("clusters", at, "endpoints"))
	switch {
	case e == nil || e.Program != "etcd":
		return slices.ContainsFunc(endpoints, func(url string) bool {
			return slices.ContainsFunc(m.Mentions(url),
				func(n host.Mention) bool { return n.Flag == "etcd-servers" })
		})
	case len(endpoints) == 0:
		return y.countAt("clusters") == 1 || y.valueAt("clusters", at, "name") == e.Name
	}
	return e.Serves(endpoints)
}

// endpointURLs returns the endpoints of a configuration that has no TLS yet, where host:port means http.
func endpointURLs(list string) []string {
	urls := conf.SplitList(address.LowerSchemes(list))
	for i, url := range urls {
		if address.IsHostPort(url) {
			urls[i] = "http://" + url
		}
	}
	return urls
}

// switchCluster changes an entry of the configuration. Files that it names would override credentials.
func switchCluster(y *yamlText, at string, files [][2]string, credentials bool) {
	secure := func(path ...string) {
		urls := endpointURLs(y.valueAt(path...))
		for i := range urls {
			urls[i] = withHTTPS(urls[i])
		}
		if list := strings.Join(urls, ","); list != y.valueAt(path...) {
			y.setValue(conf.YAMLFlowScalar(list), path...)
		}
	}
	items := y.countAt("clusters", at, "endpoints")
	for i := range items {
		secure("clusters", at, "endpoints", strconv.Itoa(i))
	}
	if items == 0 { // written without brackets
		secure("clusters", at, "endpoints")
	}
	if credentials {
		y.removeKey("clusters", at, "tls")
		return
	}
	for _, f := range files {
		y.setValue(conf.YAMLFlowScalar(f[1]), "clusters", at, "tls", f[0])
	}
}

// passCredentials adds files to the daemon's credentials, and to the unit that restarts it when they change.
func passCredentials(ed editor, files [][2]string, suffixes []string) error {
	var load, watch []string
	for _, suffix := range suffixes {
		for _, f := range files {
			file := strings.ReplaceAll(f[1], "%", "%%")
			load = append(load, "LoadCredential=etcd-"+f[0]+suffix+":"+file)
			watch = append(watch, "PathChanged="+file)
		}
	}
	if err := appendToDropIn(ed, daemonDropIn, "Service", load); err != nil {
		return err
	}
	return appendToDropIn(ed, watcherDropIn, "Path", watch)
}

// appendToDropIn makes lines the last ones of a drop-in. Those for other clusters stay.
func appendToDropIn(ed editor, file, section string, lines []string) error {
	if len(lines) == 0 {
		return nil
	}
	return ed.rewriteFile(file, func(text []byte) ([]byte, error) {
		if len(text) == 0 {
			text = []byte("# Written by steward: stewardd's client files for etcd.\n[" + section + "]\n")
		}
		for _, line := range lines {
			text = bytes.ReplaceAll(text, []byte("\n"+line+"\n"), []byte("\n"))
			text = conf.InsertLine(text, len(text), line)
		}
		return text, nil
	})
}

// UndoSwitchDaemon restores the files that SwitchDaemon changed under a tag, and restarts a running daemon.
func (c *Control) UndoSwitchDaemon(ctx context.Context, tag string) error {
	if err := checkChanges(nil, tag); err != nil {
		return err
	}
	ed := editor{c.Machine, tag}
	for _, e := range ed.editsOf([]string{daemonConfig, watcherDropIn, daemonDropIn}) {
		if err := ed.undoEdit(e); err != nil {
			return fmt.Errorf("undo the change of %s: %w", e.Path, err)
		}
	}
	return c.RestartDaemon(ctx)
}

// RestartDaemon restarts stewardd if it runs, so that it gets new copies of its credentials.
func (c *Control) RestartDaemon(ctx context.Context) error {
	if !hasDaemon(c.Machine) {
		return nil
	}
	if err := c.Services.Reload(ctx); err != nil {
		return err
	}
	if st, err := c.Services.State(ctx, daemonUnit); err != nil || !st.Running() {
		return err
	}
	return c.Services.Do(ctx, verbTryRestart, daemonUnit)
}

func hasDaemon(m *host.Machine) bool {
	_, err := conf.LoadService(m.Tree(), daemonUnit)
	return err == nil
}
