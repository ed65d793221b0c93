package config

import (
	"cmp"
	"slices"
	"strings"

	"etcd-steward/internal/address"
	"etcd-steward/internal/host"
	"etcd-steward/internal/probe"
)

// etcdctlVariables maps the variables of etcdctl(1) to fields.
var etcdctlVariables = []struct{ name, field string }{
	{"ETCDCTL_ENDPOINTS", "cluster.endpoints"},
	{"ETCDCTL_CACERT", "cluster.tls.ca"},
	{"ETCDCTL_CERT", "cluster.tls.cert"},
	{"ETCDCTL_KEY", "cluster.tls.key"},
	{"ETCDCTL_DIAL_TIMEOUT", "cluster.dial_timeout"},
}

// applyEtcdctl applies etcdctl's variables, unless they could belong to several clusters.
func (r *resolver) applyEtcdctl() error {
	cluster, err := r.Cluster(r.opts.Cluster)
	if err != nil {
		return nil //nolint:nilerr // callers that need the cluster get this error
	}
	for _, v := range etcdctlVariables {
		text, _ := r.lookup(v.name)
		if text == "" || slices.ContainsFunc(r.opts.Flags, func(f Flag) bool { return f.Field == v.field }) {
			continue
		}
		if err := r.override(v.field, text, Origin{Kind: originEnvironment, Name: v.name}); err != nil {
			cluster.unusable.add(Origin{}, "%v", err)
		}
	}
	user, _ := r.lookup("ETCDCTL_USER")
	user = cmp.Or(r.opts.Login, user)
	name, password, found := strings.Cut(user, ":")
	if cluster.passwordFrom = "ETCDCTL_USER"; !found {
		cluster.passwordFrom = "ETCDCTL_PASSWORD"
		password, _ = r.lookup(cluster.passwordFrom)
	}
	cluster.password, cluster.passwordUser = secret(password), name
	if user == "" {
		return nil
	}
	return r.override("cluster.username", name, Origin{Kind: originEnvironment, Name: "ETCDCTL_USER"})
}

// respellEndpoints gives host:port the scheme of the other endpoints. Without any it assumes https, so that
// this machine's client files are found, and leaves the decision to settleConnection.
func (cl *Cluster) respellEndpoints() {
	scheme := ""
	for i, e := range cl.Endpoints {
		cl.Endpoints[i] = address.LowerSchemes(e)
		if own, _, has := strings.Cut(cl.Endpoints[i], "://"); has {
			scheme = own
		}
	}
	for i, e := range cl.Endpoints {
		if address.IsHostPort(e) {
			cl.Endpoints[i], cl.schemeAssumed = cmp.Or(scheme, "https")+"://"+e, scheme == ""
		}
	}
}

// settleConnection applies etcdctl's rules, once all sources were read: host:port uses TLS if there are files
// for it, and http:// uses no such files.
func (c *Config) settleConnection(cl *Cluster) {
	if cl.schemeAssumed && cl.TLS == (host.ClientTLS{}) {
		for i, e := range cl.Endpoints {
			cl.Endpoints[i] = strings.Replace(e, "https://", "http://", 1)
		}
	}
	if len(cl.Endpoints) > 0 && strings.HasPrefix(cl.Endpoints[0], "http://") {
		for field, value := range map[string]*string{
			"ca": &cl.TLS.CA, "cert": &cl.TLS.Cert, "key": &cl.TLS.Key, "server_name": &cl.TLS.ServerName,
		} {
			// A file that contradicts itself stays an error.
			if at := cl.at + ".tls." + field; c.overridden(at) || c.overridden(cl.at+".endpoints") {
				*value = ""
				delete(c.origins, at)
			}
		}
	}
	c.settlePassword(cl)
}

// settlePassword keeps the password of the first source that has one for this user. A password whose source
// names a user is never given to another one. A variable may be meant for another program, so the configured
// password remains as a second one.
func (c *Config) settlePassword(cl *Cluster) {
	file := cl.at + ".password_file"
	if c.overridden(file) && cl.PasswordFile != "" {
		cl.password = ""
		return
	}
	fits := func(owner string) bool { return owner == "" || owner == cl.Username }
	name, password, inFlag := strings.Cut(cl.Username, ":")
	switch {
	case inFlag && c.overridden(cl.at+".username"):
		cl.Username, cl.password = name, secret(password)
	case cl.Username == "" || !fits(cl.passwordUser):
		cl.password = ""
	case cl.password != "" && cl.PasswordFile != "" && fits(cl.fileUser):
		path := cl.PasswordFile
		cl.second = probe.NewSecondPassword(cl.passwordFrom, path, func() (string, error) {
			text, err := c.readSecret(file, path)
			return string(text), err
		})
	}
	if cl.password != "" || !fits(cl.fileUser) {
		cl.PasswordFile = ""
		delete(c.origins, file)
	}
}

// WarnOfLogin says how to report that etcd accepts the configured password, and not that of a variable.
func WarnOfLogin(cl *Cluster, warn func(warning string)) {
	if cl.second != nil {
		cl.second.Warn = warn
	}
}

// SecondPasswordOf returns nil unless a variable has a password, and the configuration another one.
func SecondPasswordOf(cl *Cluster) *probe.SecondPassword { return cl.second }

// overridden reports whether a flag or a variable has set a field.
func (s *sources) overridden(path string) bool {
	kind := s.origins[path].Kind
	return kind == originFlag || kind == originEnvironment
}
