package restore

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/revision"
	"etcd-steward/backup/standby"
	"etcd-steward/backup/timeline"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/restore/datadir"
)

// Result describes a finished restore.
type Result struct {
	Target
	// Warnings are those of the plan, and those that have come up since. Notes has them too.
	Warnings []string `json:"warnings,omitempty"`

	CompactRevision revision.Revision `json:"compact_revision"` // before the bump
	// HashKV is that of the restored file, before the bump. It is omitted if Standby.Unread is set.
	HashKV  uint32         `json:"hash_kv,omitempty"`
	Rebuilt *point.Rebuilt `json:"rebuilt,omitempty"` // nil for a snapshot alone
	// Standby is set if the restore started from one.
	Standby *standby.Use `json:"standby,omitempty"`
	// Cleared lists what was removed from the database, Kept what remains and needs a decision.
	Cleared []string `json:"cleared,omitempty"`
	Kept    []string `json:"kept,omitempty"`
	// Recorded means that the repository knows the new cluster, so stewardd accepts it.
	Recorded bool    `json:"recorded"`
	Seconds  float64 `json:"seconds"`

	// EtcdFlags are for the first start of this member. Others has the commands that restore the other
	// members.
	EtcdFlags []string  `json:"etcd_flags"`
	Others    []Command `json:"others,omitempty"`
	// Verify is the command to run once etcd has started, after a restore from a standby's database.
	Verify []string `json:"verify,omitempty"`
	// Accept is the command that a trusted master must run once etcd has started, if no record of the restore
	// counts there.
	Accept []string `json:"accept,omitempty"`
}

// Command is a command for another host.
type Command struct {
	Member string   `json:"member"`
	Args   []string `json:"args"`
}

// String returns the command, quoted for a shell.
func (c Command) String() string { return hint.Command{Words: c.Args}.String() }

// Warn adds the warnings that the result does not have yet.
func (r *Result) Warn(all ...string) {
	for _, text := range all {
		if !slices.Contains(r.Warnings, text) {
			r.Warnings, r.Notes = append(r.Warnings, text), append(r.Notes, text)
		}
	}
}

func (p *Plan) newResult(r datadir.Report, hash uint32) Result {
	res := Result{
		Target: p.Target, CompactRevision: r.CompactRevision, HashKV: hash, Cleared: r.Cleared, Kept: r.Kept,
		EtcdFlags: p.etcdFlags(), Others: p.otherCommands(), Verify: verifyCommand(p),
	}
	res.Notes, res.Standby = nil, p.StandbyUse
	res.Warn(p.Warnings()...)
	if p.standbyMoved {
		res.addNote(standbyMoved)
	}
	res.Warn(p.standbyNotes...)
	if p.rebuilt != nil {
		res.Rebuilt = point.RebuiltFrom(p.rebuilt)
		res.Notes = append(res.Notes, res.Rebuilt.Lines(*p.Source.Point)...)
	}
	if p.point != nil { // such as newer backups that are not trusted
		res.Warn(p.point.Notes...)
	}
	if r.AuthEnabled {
		res.Warn(authEnabled)
	}
	if _, err := os.Stat("/sys/fs/selinux/enforce"); err == nil {
		res.addNote("SELinux is enabled: run %s", hint.F("{restorecon -R %s}", p.DataDir))
	}
	return res
}

func (p *Plan) etcdFlags() []string {
	flags := []string{"--name", p.Name, "--data-dir", p.DataDir}
	if p.WALDir != "" {
		flags = append(flags, "--wal-dir", p.WALDir)
	}
	return append(flags, "--initial-cluster", p.InitialCluster, "--initial-cluster-token", p.Token,
		"--initial-cluster-state", "new", "--initial-advertise-peer-urls", strings.Join(p.PeerURLs, ","))
}

// otherCommands returns the commands for the other members, with the same snapshot, token and bump.
func (p *Plan) otherCommands() (all []Command) {
	what := []string{"--from-file", p.options.File}
	if p.options.SkipHashCheck {
		what = append(what, "--skip-hash-check")
	}
	if p.manifest != nil {
		what = []string{"--id", string(p.manifest.ID)}
		if p.point.Rebuilt() {
			what = append(what, "--to-revision", fmt.Sprint(p.point.Revision))
		}
		if p.point.OlderUsers != nil { // all members must begin alike, so this one has decided
			what = append(what, "--accept-older-users")
		}
		if keys := p.options.Point.Without; keys != "" {
			what = append(what, "--without-segment", keys)
		}
	}
	what = append(what, "--data-dir", p.options.DataDir)
	if p.options.WALDir != "" {
		what = append(what, "--wal-dir", p.options.WALDir)
	}
	for _, m := range p.Members {
		if m.ID == p.MemberID {
			continue
		}
		args := slices.Concat([]string{"steward", "restore", "data-dir"}, p.options.CommonArgs, what,
			[]string{
				"--name", m.Name, "--initial-advertise-peer-urls", strings.Join(m.PeerURLs, ","),
				"--initial-cluster", p.InitialCluster, "--initial-cluster-token", p.Token,
				"--bump-revision", strconv.FormatInt(p.Bump, 10),
			})
		if !p.options.EndLeases.IsZero() {
			args = append(args, "--end-leases", p.options.EndLeases.String())
		}
		if p.staleCaches {
			args = append(args, "--allow-stale-caches")
		}
		if p.options.ServerVersion != "" {
			args = append(args, "--server-version", p.options.ServerVersion)
		}
		all = append(all, Command{Member: m.Name, Args: args})
	}
	return all
}

// OutsiderWarning is the note of a restore whose record the configured pins or roster do not trust.
const OutsiderWarning = "this machine's key is not trusted: accept the restore afterwards"

// recordWithin bounds the write to the store, since the restore itself is done.
const recordWithin = 30 * time.Second

// recordSuccessor records the new cluster in the repository, so that stewardd accepts it. If that fails, the
// restore still succeeds, with a warning.
func (p *Plan) recordSuccessor(ctx context.Context, res *Result) {
	advice := hint.F("adopt it into this repository once: `{steward backup create --adopt}`")
	if p.manifest == nil {
		res.addNote("the repository does not know the new cluster; %s", advice)
		return
	}
	err := addSuccessor(ctx, p.options.Repo, repo.Successor{
		ClusterID: p.ClusterID, From: p.manifest.ID, Timeline: p.manifest.Timeline, Revision: res.Revision,
		NewRevision: res.NewRevision,
	})
	_, lived := p.history.lived[p.ClusterID]
	isSame := func(s repo.Successor) bool { return s.ClusterID == p.ClusterID }
	if err == nil && (lived || slices.ContainsFunc(p.history.restored, isSame)) {
		// An earlier record of the ID stands, and may be outdated.
		err = timeline.NoteRestore(ctx, p.options.Repo, p.ClusterID, res.NewRevision)
	}
	res.Recorded = err == nil && !p.options.Repo.Trust().IsOutsider()
	if res.Recorded {
		return
	}
	res.Accept = timeline.AcceptCommand.Commands()[0].Words
	if err == nil {
		res.Warn(OutsiderWarning)
		return
	}
	res.Warn(fmt.Sprintf(
		"the data directory is restored, but the new cluster could not be recorded in the repository, so "+
			"it counts as a break in history: %v; %s", err, fail.AdviceOf(err).Or(advice)))
}

// addSuccessor records a cluster as restored here and now.
func addSuccessor(ctx context.Context, r *repo.Repo, s repo.Successor) error {
	ctx, cancel := context.WithTimeout(ctx, recordWithin)
	defer cancel()
	host, err := os.Hostname()
	if err != nil {
		host = "unknown"
	}
	s.Restored, s.Host, s.AllowUnsigned = time.Now().UTC(), host, r.Trust().Override()
	return r.AddSuccessor(ctx, s)
}
