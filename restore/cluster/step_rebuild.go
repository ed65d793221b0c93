package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"filippo.io/age"

	"etcd-steward/backup/envelope"
	"etcd-steward/backup/point"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/term"
	"etcd-steward/restore"
)

// rebuild builds the new data directory where a rename can put it in place. etcd may still run.
func (j *job) rebuild(ctx context.Context) error {
	dirs, err := j.dirs()
	if err != nil {
		return err
	}
	next, err := successorsOf(j)
	if err != nil {
		return err
	}
	walDir, nested := next[1], j.nestedWAL()
	if nested != "" {
		walDir = filepath.Join(next[0], nested)
	}
	uid, gid, err := ownerOf(j.machine, j.etcd, dirs[0])
	switch {
	case err != nil:
		return err
	case j.basis.Empty():
		return makeEmpty(next[:len(dirs)], uid, gid)
	case disk.Exists(next[0]): // an earlier run has built it; the restore renames it when it is complete
		err = adoptRebuilt(ctx, j, next[0])
	default:
		err = buildData(ctx, j, next[0], walDir, fmt.Sprintf("%d:%d", uid, gid))
	}
	if err != nil {
		return err
	}
	return cmp.Or(checkBuiltQuota(j, next[0]), checkSecrets(ctx, j, next[0]), checkLogin(j, next[0]))
}

func buildData(ctx context.Context, j *job, dataDir, walDir, owner string) error {
	p, err := prepareRestore(ctx, j, dataDir, walDir, owner, j.site.Inspect)
	if err != nil {
		return explainReplaced(ctx, j, err)
	}
	res, err := p.Execute(ctx)
	if err != nil {
		return explainReplaced(ctx, j, err)
	}
	j.Progress("revision %d rebuilt in %.1f s, HashKV %08x", res.Revision, res.Seconds, res.HashKV)
	j.Output, err = res.Built()
	return err
}

// prepareRestore plans the restore of the job's member into the directories.
func prepareRestore(ctx context.Context, j *job, dataDir, walDir, owner string, inspect restore.Inspector) (
	*restore.Plan, error,
) {
	ids, err := j.site.Identities(ctx, j.Plan)
	if err != nil {
		return nil, err
	}
	o := restore.Options{
		Repo: j.site.Repo, Point: j.basis.Point(), Identities: ids, Inspect: inspect,
		DataDir: dataDir, WALDir: walDir, Name: j.member.Name, Spare: j.site.Spare,
		InitialCluster: j.basis.InitialCluster, InitialAdvertisePeerURLs: j.member.PeerURLs,
		InitialClusterToken: j.basis.Token, BumpRevision: &j.basis.Bump,
		EndLeases: j.basis.EndLeases, Users: point.AcceptOlderUsers, // the plan was accepted
		ServerVersion: j.basis.ServerVersion, Owner: owner, Progress: j.site.Progress, Clone: j.whole.Clone,
		// The cluster may have backups by now. This member of it has never run.
		AllowSameClusterID: j.isLate(j.Step.Party),
	}
	o.History.Quota = j.etcd.Settings.Quota()
	return restore.Prepare(ctx, o)
}

// explainReplaced names the cause if the shared keys do not decrypt an object. They did when it was planned.
func explainReplaced(ctx context.Context, j *job, err error) error {
	_, noMatch := errors.AsType[*age.NoIdentityMatchError](err)
	if !noMatch && !errors.Is(err, envelope.ErrNoIdentity) { // of a segment, of a snapshot
		return err
	}
	ids, _ := j.site.Identities(ctx, j.Plan)
	for _, id := range ids {
		if _, shared := id.(*envelope.FileKeys); shared {
			return fail.New(fail.Wanting, fmt.Errorf("an object was replaced after planning: %w", err),
				hint.F("recover it (docs/reference/security.md), then: {steward restore run}; or: {steward restore rollback}"))
		}
	}
	return err
}

// makeEmpty creates the directories of an etcd that starts without data.
func makeEmpty(dirs []string, uid, gid int) error {
	for _, dir := range dirs {
		if err := disk.Prepare(dir, uid, gid); err != nil {
			return err
		}
	}
	return nil
}

// compareBuilt refuses to continue unless all machines have rebuilt the same data, for every etcd. Otherwise
// they would form one cluster whose members differ, without any alarm.
func compareBuilt(j *job) error {
	advice := hint.F("nothing was stopped here: {steward restore rollback}, and make a new plan")
	for index, b := range j.whole.Etcds() {
		if b.Empty() {
			continue
		}
		var want *restore.Built
		from := "the trial"
		if b.Trial != nil {
			want = &b.Trial.Built
		}
		for _, party := range j.whole.Parties() {
			var got restore.Built
			known, err := j.Result(StepName(Rebuild, index, party), &got)
			switch other := party != j.Step.Party; {
			case err != nil:
				return err
			case other && (j.isLate(party) || !known && b.Trial != nil): // it compares before its own fence
			case !known:
				return fail.Refused(fmt.Errorf("the data that %s has built are unknown", party), advice)
			case want == nil:
				want, from = &got, party
			case got != *want:
				return fail.Refused(fmt.Errorf("%s and %s have built different data (%s; %s)", party, from,
					got, want), advice)
			}
		}
	}
	return nil
}

// shareKeys gives the keys of the backup to the machines that have reported a recipient. It is the first step
// that has the reports of all machines, and so also compares their versions.
func (j *job) shareKeys(ctx context.Context) error {
	var recipients []string
	var own found
	if err := j.readFound(&own); err != nil {
		return err
	}
	for _, party := range j.whole.Parties()[1:] {
		var f found
		if _, err := j.Result(StepName(CheckMachine, 0, party), &f); err != nil {
			return err
		}
		if f.Version != own.Version && f.Version != "" && own.Version != "" {
			term.Warn(j.Say, "%s has etcd %s, and this machine has %s", party, f.Version, own.Version)
		}
		if f.Recipient != "" {
			recipients = append(recipients, f.Recipient)
		}
	}
	if j.site.Keys == nil {
		return nil
	}
	return j.site.Keys.ShareWith(ctx, recipients)
}

// ownerOf returns who gets the restored data: the user that etcd runs as. The settings of a container do not
// tell that user, and root can use any data, so there the present owner stays.
func ownerOf(m *host.Machine, e *host.Workload, dataDir string) (uid, gid int, err error) {
	user, isKnown := control.DataOwner(m, e)
	for _, dir := range []string{filepath.Join(dataDir, "member"), dataDir} {
		d, err := disk.Inspect(dir)
		if err != nil || (d.Exists && (!isKnown || d.UID == user.UID)) {
			return d.UID, d.GID, err
		}
	}
	return control.RunsAs(m, e)
}

// successorsOf returns where the new data are built, and a separate WAL; "" if there is none.
func successorsOf(j *job) (next [2]string, err error) {
	dirs, err := j.dirs()
	for i := 0; err == nil && i < len(dirs); i++ {
		next[i], err = disk.SuccessorPath(dirs[i], j.suffix())
	}
	return next, err
}

// removeLeftovers removes the temporary files and directories of a step that was interrupted. They are in
// nobody's way, so a failure is only a warning.
func removeLeftovers(j *job) {
	next, err := successorsOf(j)
	if err == nil {
		err = restore.RemoveLeftovers(next[0], next[1])
	}
	if err = errors.Join(err, control.RemoveLeftovers(j.machine, j.Plan.ID)); err != nil {
		term.Warn(j.Say, "cannot remove temporary files: %v", err)
	}
}

// undoRebuild removes incomplete data. Complete ones stay, since etcd may have written to them. It never
// fails: a machine that cannot take part must not block the rollback.
func (s *Site) undoRebuild(ctx context.Context, t *plan.Task) error {
	_ = s.do(func(*job, context.Context) error { return nil })(ctx, t) // every undo removes leftovers
	return nil
}

// adoptRebuilt reports the data that an earlier run has built. That run may not have recorded the new
// cluster, whose backups the repository would then refuse.
func adoptRebuilt(ctx context.Context, j *job, dataDir string) error {
	built, err := restore.ReadBuilt(ctx, dataDir, j.basis.Bump, j.basis.Compacted)
	if err != nil {
		return err
	}
	if j.Output = built; j.whole.Clone {
		return nil // it is no successor
	}
	if err := built.Record(ctx, j.site.Repo, j.basis.Snapshot, j.basis.ClusterID); err != nil &&
		j.member.Name == j.basis.Members[0].Name { // the others may lack the permission
		term.Warn(j.Say, "%v", err)
	}
	return context.Cause(ctx)
}

// checkRebuilt refuses to continue if rebuilt data have disappeared while the old ones are in place.
// Otherwise etcd could start on the old database with the new WAL.
func checkRebuilt(j *job) error {
	dirs, err := j.dirs()
	if err != nil {
		return err
	}
	if id, err := j.machine.Whose(j.etcd); err != nil || id.Cluster == uint64(j.basis.ClusterID) {
		return nil //nolint:nilerr // there are no old data
	}
	for _, dir := range dirs {
		next, err := disk.SuccessorPath(dir, j.suffix())
		if err != nil {
			return err
		}
		placed, err := disk.Succeeded(dir, j.suffix())
		if err == nil && !placed && !disk.Exists(next) {
			err = fail.Refused(fmt.Errorf("the rebuilt directory %s has disappeared", next),
				hint.F("type on every master: {steward restore rollback}; then make a new plan"))
		}
		if err != nil {
			return err
		}
	}
	return nil
}
