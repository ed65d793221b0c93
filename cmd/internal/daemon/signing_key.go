package daemon

import (
	"context"

	"etcd-steward/cmd/internal/config"
)

// missingKeyFile returns where a signing key is going to be made; "" if there is one.
func missingKeyFile(cfg *config.Config) string {
	if pin, err := cfg.PublicKey(); pin != "" || err != nil {
		return ""
	}
	return cfg.Trust.KeyFile
}

// warnOfNewKey reports a key that was made for a repository with backups, as by a pod that keeps no state.
func warnOfNewKey(ctx context.Context, c *cluster) {
	if c.newKeyFile == "" {
		return
	}
	if some, err := c.repo.hasBackup(ctx); err == nil && some {
		c.log.Warn("new signing key for a repository that has backups", "file", c.newKeyFile,
			"hint", "keep it between runs, or name a lasting one with trust.key_file")
	}
}
