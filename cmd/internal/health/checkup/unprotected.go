package checkup

import "etcd-steward/cmd/internal/config"

// unprotected returns the etcds beside the first cluster's that belong to no configured cluster. It names
// none whose settings this user cannot read.
func (k *Checkup) unprotected() (names []string) {
	cfg := k.Config
	if cfg.Path() != config.DefaultPath || k.Cluster != &cfg.Clusters[0] || cfg.Selected() != "" {
		return nil
	}
	own := k.Machine.EtcdFor(k.Cluster.Endpoints)
	if own == nil {
		return nil
	}
	for _, e := range k.Machine.Beside(own) {
		if e.Unclear == nil && cfg.ClusterOf(e) == "" {
			names = append(names, e.Name)
		}
	}
	return names
}
