package control

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/conf"
)

// FoundingFlags contradict joining a cluster. etcd refuses those of discovery beside initial-cluster.
var FoundingFlags = []string{
	"force-new-cluster", "discovery", "discovery-srv", "discovery-endpoints", "discovery-token",
}

// A completion adds settings of a new member that are not set yet.
type completion struct {
	m        *host.Machine
	e        *host.Workload // the existing workload, or nil
	like     *Template
	settings map[string]string
}

// CompleteSettings adds missing settings of a new member: those shared with another member (like, or nil),
// its data directory, and if its URLs need TLS, the certificates installed on this machine. e is the existing
// workload for it, or nil.
func CompleteSettings(m *host.Machine, e *host.Workload, kind host.Kind, like *Template,
	settings map[string]string,
) error {
	c := completion{m, e, like, settings}
	if e == nil && kind == host.Unit {
		if err := c.addPrepared(); err != nil {
			return err
		}
	}
	if like != nil {
		for _, flag := range slices.Sorted(maps.Keys(like.Settings)) {
			if isShared(flag) && !strings.HasSuffix(flag, "client-cert-auth") {
				c.add(flag, like.setting(flag))
			}
		}
	}
	if err := c.checkTokenKeys(); err != nil {
		return err
	}
	for _, flag := range dirFlags {
		if err := c.addPath(flag, c.dir(flag)); err != nil {
			return err
		}
	}
	return c.addPKI(kind)
}

func (c completion) current(flag string) string {
	if v, ok := c.settings[flag]; ok || c.e == nil {
		return v
	}
	return c.e.Settings[flag].Value
}

func (c completion) add(flag, value string) {
	if value != "" && c.current(flag) == "" {
		c.settings[flag] = value
	}
}

// addPath adds a path of the machine, as the process sees it.
func (c completion) addPath(flag, file string) error {
	if file == "" || c.current(flag) != "" {
		return nil
	}
	if c.e != nil {
		inside, ok := c.e.Inside(file)
		if !ok {
			return fail.Refused(fmt.Errorf("%s cannot use %s: no mount of its container includes the file",
				c.e.Name,
				file), "mount "+path.Dir(file)+" in its unit, or set other files in its configuration")
		}
		file = inside
	}
	c.add(flag, file)
	return nil
}

// addPrepared adds the variables in the environment file of a unit that does not exist yet.
func (c completion) addPrepared() error {
	text, err := readFile(c.m, newEnvFile)
	for _, a := range conf.EnvFile(text) {
		flag := conf.FlagOfVariable(a.Name)
		if _, set := c.settings[flag]; flag != "" && !set && a.Value != "" &&
			!slices.Contains(FoundingFlags, flag) {
			c.settings[flag] = a.Value
		}
	}
	return err
}

// dir returns a directory for a new member: the template's, with the new names in it.
func (c completion) dir(flag string) string {
	if dir := c.like.setting(flag); path.IsAbs(dir) && path.Clean(dir) == dir && dir != "/" {
		return c.like.rename(dir, c.m.Hostname, c.current("name"))
	}
	if flag == "data-dir" {
		return "/var/lib/etcd"
	}
	return ""
}

// addPKI adds certificates if URLs need TLS and none are set.
func (c completion) addPKI(kind host.Kind) error {
	needs := func(flag, cert, auto string) bool {
		return strings.Contains(c.current(flag), "https://") && c.current(cert) == "" &&
			c.current(auto) != "true"
	}
	client, peer := needs("listen-client-urls", "cert-file", "auto-tls"),
		needs("listen-peer-urls", "peer-cert-file", "peer-auto-tls")
	if !client && !peer {
		return nil
	}
	k, searched, err := findPKI(c.m, kind, c.like, c.current("name"))
	var missing error
	switch {
	case err != nil:
		return err
	case k == PKI{}:
		k, missing = searched[0], explainNoPKI(c.m, searched, c.current)
	}
	var files [][2]string
	if client {
		files = append(files, [2]string{"cert-file", k.Cert}, [2]string{"key-file", k.Key})
		// With a CA for clients, etcd demands their certificates: so add it only if the others do.
		if c.like == nil || c.like.setting("trusted-ca-file") != "" ||
			c.like.setting("client-cert-auth") == "true" {
			files = append(files, [2]string{"trusted-ca-file", k.CA})
			c.addAuth("client-cert-auth")
		}
	}
	if peer {
		files = append(files, [2]string{"peer-cert-file", k.PeerCert}, [2]string{"peer-key-file", k.PeerKey},
			[2]string{"peer-trusted-ca-file", k.PeerCA})
		c.addAuth("peer-client-cert-auth")
	}
	for _, f := range files {
		if err := c.addPath(f[0], f[1]); err != nil {
			return err
		}
	}
	return missing
}

// addAuth adds the template's value, or true without a template.
func (c completion) addAuth(flag string) {
	if c.like == nil {
		c.add(flag, "true")
	} else {
		c.add(flag, c.like.setting(flag))
	}
}

// checkTokenKeys checks that the keys exist with which members sign the tokens of users: all have the same.
func (c completion) checkTokenKeys() error {
	for option := range strings.SplitSeq(c.current("auth-token"), ",") {
		if name, file, ok := strings.Cut(option, "="); ok && (name == "pub-key" || name == "priv-key") &&
			!c.m.Tree().Exists(file) {
			return fail.Refused(fmt.Errorf("key %s for signing tokens (auth-token) not found on this machine",
				file), "copy it from another member, readable for etcd alone")
		}
	}
	return nil
}
