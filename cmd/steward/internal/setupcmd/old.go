package setupcmd

import (
	"etcd-steward/backup/repo/roster"
	"etcd-steward/backup/trust/keyfile"
	"etcd-steward/internal/config"
)

// IsListed serves the last caller that does not use provision.MustJoin yet.
func IsListed(cfg *config.Config, r *roster.Roster) bool {
	own, err := keyfile.Load(cfg.Trust.KeyFile)
	return err == nil && r.Has(own.Key())
}
