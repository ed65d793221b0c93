package config

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
)

// SecondaryName returns the name in the store for the backups of a further etcd. It includes that of the
// first cluster, since several installations can share a store.
func SecondaryName(primary, etcd string) string {
	if primary == DefaultCluster {
		return etcd
	}
	return primary + "-" + etcd
}

// HasSecondaries reports whether the further clusters are other etcds of the first one's masters.
func (c *Config) HasSecondaries() bool { return len(c.Clusters) > 1 && c.Clusters[1].Secondary != "" }

// HasDefault reports whether the first cluster is meant unless another is named.
func (c *Config) HasDefault() bool { return len(c.Clusters) == 1 || c.HasSecondaries() }

// Selected returns the cluster that Options.Etcd has chosen; "" if that is the one that is meant anyway.
func (c *Config) Selected() string { return c.selected }

// EtcdOf returns the etcd of a machine that is a member of a configured cluster; nil if the configuration
// does not say.
func (c *Config) EtcdOf(cl *Cluster, m *host.Machine) *host.Workload {
	if cl.Secondary != "" {
		e, _ := m.Named(cl.Secondary)
		return e
	}
	listed := c.origins[cl.at+".endpoints"].Kind == originFile
	if listed {
		spelled := Cluster{Endpoints: slices.Clone(cl.Endpoints)}
		spelled.respellEndpoints()
		e := m.EtcdFor(spelled.Endpoints)
		if e != nil {
			return e
		}
	}
	e, _ := m.Named(cl.Name)
	switch {
	case e != nil:
		return e
	case c.HasSecondaries():
		return c.onlyPrimary(m)
	case listed && len(c.Clusters) == 1 && len(m.Etcds) > 1: // a load balancer
		return m.PrimaryEtcd()
	case c.backedUp != "" && len(c.Clusters) == 1:
		e, _ = m.Named(c.backedUp)
	}
	return e
}

// IsUndecided reports whether it is open which etcd of a machine the only cluster in the store is, as with a
// recovery card. Options.Etcd then decides that, unless Options.BackedUp does.
func (c *Config) IsUndecided(m *host.Machine) bool {
	return c.Store != "" && len(c.Clusters) == 1 && len(m.Etcds) > 1 && c.EtcdOf(&c.Clusters[0], m) == nil
}

// onlyPrimary returns the one etcd that is not configured as a secondary; nil if there are none or several.
func (c *Config) onlyPrimary(m *host.Machine) (found *host.Workload) {
	for i := range m.Etcds {
		hasIt := func(cl Cluster) bool { return cl.Secondary == m.Etcds[i].Name }
		switch {
		case slices.ContainsFunc(c.Clusters, hasIt):
		case found != nil:
			return nil
		default:
			found = &m.Etcds[i]
		}
	}
	return found
}

// machine returns what this machine runs.
func (r *resolver) machine() *host.Machine {
	if r.detected == nil {
		r.detected = host.Detect(r.opts.Root)
	}
	return r.detected
}

// selectCluster makes Options.Etcd choose the cluster, and with it the repository. An etcd that belongs to
// none of the configured clusters gets one without a store.
func (r *resolver) selectCluster() error {
	if r.opts.EmptyMachine {
		r.selectSecondary()
		r.opts.Etcd = ""
	}
	if r.opts.Etcd == "" || r.path == "" && r.backedUp == "" {
		return nil
	}
	m := r.machine()
	e, err := m.Named(r.opts.Etcd)
	etcds := make([]*host.Workload, len(r.Clusters))
	for i := range r.Clusters {
		etcds[i] = r.EtcdOf(&r.Clusters[i], m)
	}
	switch {
	case err != nil:
		return r.selectAbsent(etcds, err)
	case r.opts.Cluster != "":
		return r.checkSelectors(e)
	}
	if !slices.Contains(etcds, e) { // another member of its cluster will do
		for i, own := range etcds {
			if own != nil && !m.Apart(own, e) {
				etcds[i] = e
			}
		}
	}
	switch i := slices.Index(etcds, e); {
	case i < 0 && !slices.Contains(etcds, nil):
		r.unconfigure(e)
	case i >= 0 && !slices.Contains(etcds[i+1:], e):
		r.choose(&r.Clusters[i])
	}
	return nil
}

func (r *resolver) choose(cl *Cluster) {
	byDefault, _ := r.Cluster("")
	if cl != byDefault {
		r.opts.Cluster, r.selected = cl.Name, cl.Name
	}
}

// selectAbsent is for an etcd that this machine lacks. That is a mistake, unless the configuration knows the
// name, or the machine has no etcd that could be taken for it.
func (r *resolver) selectAbsent(etcds []*host.Workload, absent error) error {
	known := r.selectSecondary()
	if !known && slices.ContainsFunc(etcds, func(e *host.Workload) bool { return e != nil }) {
		return fmt.Errorf("--etcd %s: %w", r.opts.Etcd, absent)
	}
	return nil
}

// selectSecondary reports whether the configuration itself names the etcd.
func (r *resolver) selectSecondary() bool {
	i := slices.IndexFunc(r.Clusters, func(cl Cluster) bool { return cl.Secondary == r.opts.Etcd })
	if i >= 0 && r.opts.Cluster == "" {
		r.choose(&r.Clusters[i])
	}
	return i >= 0
}

// checkSelectors refuses a cluster together with the etcd of another one. A command that does not connect
// can obey both: it reads the backups of one, for the directory of the other.
func (r *resolver) checkSelectors(e *host.Workload) error {
	cl, _ := r.Cluster(r.opts.Cluster)
	if cl == nil || r.opts.NoEtcd {
		return nil
	}
	own := r.EtcdOf(cl, r.machine())
	if own == nil || !r.machine().Apart(own, e) {
		return nil
	}
	return fail.Hint(fmt.Errorf("cluster %s is %s on this machine, not %s", cl.Name, own.Name, e.Name),
		"omit --cluster, or name the etcd that belongs to it")
}

// unconfigure replaces the configured clusters by one for an etcd that has no backups. It keeps the first
// one's settings, but for its connection. Only a store that the user passes applies.
func (r *resolver) unconfigure(e *host.Workload) {
	r.Clusters = r.Clusters[:1]
	cl := &r.Clusters[0]
	cl.Endpoints, cl.TLS, cl.Username, cl.PasswordFile = nil, host.ClientTLS{}, "", ""
	r.forget(cl.at+".endpoints", cl.at+".tls", cl.at+".username", cl.at+".password_file")
	i := slices.IndexFunc(r.opts.Flags, func(f Flag) bool { return f.Field == "store" })
	switch {
	case i < 0:
		r.Store, r.S3, r.Azure, r.Copies, r.withoutBackups = "", S3{}, Azure{}, nil, e.Name
		r.forget("store", "s3", "azure", "copies")
	case r.backedUp == "" && r.opts.Flags[i].Value != r.Store && !copyName.MatchString(r.opts.Flags[i].Value):
		return // another store has no repository of the configured cluster to keep clear of
	}
	cl.Name = SecondaryName(cl.Name, e.Name)
	r.selected = cl.Name
}

// forget makes fields and blocks count as not given.
func (r *resolver) forget(paths ...string) {
	maps.DeleteFunc(r.origins, func(field string, _ Origin) bool {
		return slices.ContainsFunc(paths, func(p string) bool {
			return field == p || strings.HasPrefix(field, p+".") || strings.HasPrefix(field, p+"[")
		})
	})
}

// obeyEtcd settles endpoints that lead to another cluster than that of Options.Etcd. A flag is refused, and
// a variable yields.
func (r *resolver) obeyEtcd(cl *Cluster) error {
	m, at := r.machine(), cl.at+".endpoints"
	e, _ := m.Named(r.opts.Etcd)
	other := m.EtcdFor(cl.Endpoints)
	switch {
	case e == nil, other == nil, !m.Apart(e, other):
	case r.origins[at].Kind == originFlag:
		return fmt.Errorf("%s leads to %s, not to %s", r.origins[at], other.Name, e.Name)
	case r.origins[at].Kind == originEnvironment:
		cl.Endpoints, cl.schemeAssumed = nil, false
		r.forget(at)
	}
	return nil
}

func (c *checker) checkSecondary(i int) {
	cl := &c.Clusters[i]
	switch {
	case i == 0 && cl.Secondary != "":
		c.reject(cl.at+".secondary", "not applicable to the first cluster")
	case i > 1 && c.HasSecondaries() != (cl.Secondary != ""):
		c.reject(cl.at+".secondary", "must be set for all clusters after the first, or for none")
	}
}
