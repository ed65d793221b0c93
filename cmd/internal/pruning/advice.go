package pruning

import (
	"fmt"
	"time"

	"etcd-steward/backup/repo"
	"etcd-steward/internal/config"
	"etcd-steward/internal/term"
)

// advise returns the likeliest reason why nothing prunes, and what to do.
func advise(r *repo.Repo, cfg *config.Config, cl *config.Cluster, denied bool, applied time.Time) (
	why, next string,
) {
	const catchUp = "steward backup prune --allow-large"
	decrypts := cfg.Encryption.None || cfg.Encryption.IdentityFile != ""
	where, command := Elsewhere(r, cfg)
	switch {
	case denied && !applied.IsZero():
		return "the daemon's keys cannot delete, and the last prune was at " + term.Time(applied),
			"on the machine that prunes: journalctl -u stewardd; " + catchUp
	case denied:
		return "the daemon's keys cannot delete, and no other machine prunes", where + ": " + command
	case cl.Schedules().Prune.IsNever():
		return "prune.schedule is never, and no other machine prunes", where + ": " + command
	case hasVerifier(r) && !decrypts:
		return "only backups that the pinned verifier has decrypted replace others", where + ": " + command
	case cfg.Path() == "":
		return "no prune has removed them",
			"steward backup verify --all --identity FILE" + storeFlags(r, cfg) + " && " + catchUp +
				storeFlags(r, cfg)
	case decrypts || cl.Prune.WithoutIdentity:
		return "the daemon's prune has not removed them", catchUp
	}
	why = "the daemon cannot decrypt backups, and prune.without_identity is not set"
	if cfg.Path() == config.DefaultPath && len(cfg.Clusters) == 1 && !cl.RefusesReadBack() {
		return why, "steward setup && " + catchUp
	}
	path := term.ShellWord(cfg.Path())
	return why, fmt.Sprintf("set `prune: {without_identity: true}` for the cluster in %s, reload stewardd, then: "+
		"%s --config %s --cluster %s", path, catchUp, path, term.ShellWord(cl.Name))
}

func hasVerifier(r *repo.Repo) bool { return r.Trust() != nil && r.Trust().Ring.HasVerifier() }

// Elsewhere returns the command that makes another machine verify and prune, and where to run it.
func Elsewhere(r *repo.Repo, cfg *config.Config) (where, command string) {
	const keys = ", with the janitor and restore roles"
	flags := storeFlags(r, cfg)
	byHand := "steward backup verify --all --identity FILE" + flags + " && steward backup prune --yes" + flags
	switch {
	case hasVerifier(r):
		return "daily on the verifier" + keys, byHand
	case cfg.Trust.RosterKey == "": // there is no code to join with
		return "daily on another machine" + keys, byHand
	}
	return "on another machine" + keys, "steward setup --join --janitor" + flags
}

// storeFlags returns the flags with which a machine without a configuration reaches the repository.
func storeFlags(r *repo.Repo, cfg *config.Config) (flags string) {
	s3 := cfg.S3
	for _, f := range []struct{ name, value, standard string }{
		{"store", cfg.Store, ""},
		{"s3-endpoint", s3.Endpoint, ""},
		{"s3-region", s3.Region, ""},
		{"s3-ca-file", s3.CAFile, ""},
		{"cluster", r.Cluster(), config.DefaultCluster},
	} {
		if f.value != f.standard {
			flags += " --" + f.name + " " + term.ShellWord(f.value)
		}
	}
	if s3.PathStyle != (s3.Endpoint != "") {
		flags += fmt.Sprint(" --s3-path-style=", s3.PathStyle)
	}
	return flags
}
