package pruning

import (
	"time"

	"etcd-steward/backup/repo"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
)

// advise returns the likeliest reason why nothing prunes, and what to do.
func advise(r *repo.Repo, cfg *config.Config, cl *config.Cluster, denied bool, applied time.Time) (
	why string, next hint.Text,
) {
	catchUp := hint.F("{steward backup prune --allow-large}")
	decrypts := cfg.Encryption.None || cfg.Encryption.IdentityFile != ""
	where, command := onAnotherMachine(r, cfg)
	elsewhere := hint.F("%s: %s", where, command)
	switch {
	case denied && !applied.IsZero():
		return "the daemon's keys cannot delete, and the last prune was at " + term.Time(applied),
			hint.F("on the machine that prunes: {journalctl -u stewardd}; %s", catchUp).Elsewhere()
	case denied:
		return "the daemon's keys cannot delete, and no other machine prunes", elsewhere
	case cl.Schedules().Prune.IsNever():
		return "prune.schedule is never, and no other machine prunes", elsewhere
	case hasVerifier(r) && !decrypts:
		return "only backups that the pinned verifier has decrypted replace others", elsewhere
	case cfg.Path() == "":
		return "no prune has removed them",
			hint.F("{steward backup verify --all --identity FILE %s} && {%s %[1]s}", storeFlags(r, cfg), catchUp)
	case decrypts || cl.Prune.WithoutIdentity:
		return "the daemon's prune has not removed them", catchUp
	}
	why = "the daemon cannot decrypt backups, and prune.without_identity is not set"
	if cfg.Path() == config.DefaultPath && cfg.HasDefault() && !cl.RefusesReadBack() {
		return why, hint.F("{steward setup} && %s", catchUp)
	}
	return why, hint.F("set `%s` for the cluster in %s, reload stewardd, then: {%s --config %[2]s --cluster %[4]s}",
		"prune: {without_identity: true}", cfg.Path(), catchUp, cl.Name)
}

func hasVerifier(r *repo.Repo) bool { return r.Trust() != nil && r.Trust().Ring.HasVerifier() }

// Elsewhere returns the command that makes another machine verify and prune, and where to run it.
func Elsewhere(r *repo.Repo, cfg *config.Config) (where, command string) {
	where, next := onAnotherMachine(r, cfg)
	return where, next.String() // it has all its flags
}

func onAnotherMachine(r *repo.Repo, cfg *config.Config) (where string, command hint.Text) {
	const keys = ", with the janitor and restore roles"
	flags := storeFlags(r, cfg)
	byHand := hint.F("{steward backup verify --all --identity FILE %s} && {steward backup prune --yes %[1]s}",
		flags).Elsewhere()
	switch {
	case hasVerifier(r):
		return "daily on the verifier" + keys, byHand
	case cfg.Trust.RosterKey == "": // there is no code to join with
		return "daily on another machine" + keys, byHand
	}
	if cfg.HasSecondaries() { // one janitor joins for all of them
		flags = clusterFlags(cfg, cfg.Clusters[0].Name)
		for _, cl := range cfg.Clusters[1:] {
			flags = append(flags, "--secondary", cl.Secondary)
		}
	}
	return "on another machine" + keys, hint.F("{steward setup --join --janitor %s}", flags).Elsewhere()
}

// storeFlags returns the flags with which a machine without a configuration reaches the repository.
func storeFlags(r *repo.Repo, cfg *config.Config) []string { return clusterFlags(cfg, r.Cluster()) }

func clusterFlags(cfg *config.Config, cluster string) []string {
	flags := cfg.Stores().Flags()
	if cluster != config.DefaultCluster {
		flags = append(flags, "--cluster", cluster)
	}
	return flags
}
