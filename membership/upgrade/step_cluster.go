package upgrade

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"golang.org/x/sync/errgroup"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/probe"
	"etcd-steward/membership"
	"etcd-steward/membership/rolling"
)

// look asks members, and refuses if one of them rejects the user. That must not pass for a broken member.
func look(ctx context.Context, a probe.Access, o probe.Options) (*probe.View, error) {
	v, err := probe.Look(ctx, a, o)
	if err != nil {
		return nil, err
	}
	for _, answer := range v.Answers {
		if answer.AuthRefused && !errors.Is(answer.AuthErr, probe.ErrLoginQuorum) {
			return nil, fail.Refused(fmt.Errorf("%s: %w", answer.Endpoint, answer.AuthErr), rolling.RootHint)
		}
	}
	return v, nil
}

// survey returns the cluster. If its members are not those of the plan, it also returns a refusal.
func (j *job) survey(ctx context.Context, o probe.Options) (*membership.Cluster, error) {
	v, err := look(ctx, j.access, o)
	if err != nil {
		return nil, err
	}
	if len(j.basis.Members) > 1 && !slices.ContainsFunc(v.Answers,
		func(a probe.Answer) bool { return a.Err == nil || a.AuthRefused }) {
		return nil, fmt.Errorf("%w: %s: %w", rolling.ErrUnseen, v.Answers[0].Endpoint, v.Answers[0].Err)
	}
	c, err := membership.Read(v)
	if err != nil {
		return nil, err
	}
	return c, j.basis.Outdated(c, j.Undoing)
}

// requestLimit outlasts etcd's own timeout for a request.
const requestLimit = 15 * time.Second

// maintain makes requests to one member.
func (j *job) maintain(ctx context.Context, m Member, f func(pb.MaintenanceClient) error) error {
	conn, err := probe.DialURL(ctx, j.access, m.Endpoint, uint64(m.ID))
	if err != nil {
		return rolling.RefusePermission(err)
	}
	defer func() { _ = conn.Close() }()
	conn.Limit = max(conn.Limit, requestLimit)
	return rolling.RefusePermission(f(pb.NewMaintenanceClient(conn)))
}

func (j *job) requestDowngrade(ctx context.Context, m Member, a pb.DowngradeRequest_DowngradeAction,
	minor int,
) error {
	return j.maintain(ctx, m, func(c pb.MaintenanceClient) error {
		_, err := c.Downgrade(ctx, &pb.DowngradeRequest{Action: a, Version: fmt.Sprintf("3.%d.0", minor)})
		return err
	})
}

func isEtcdError(err, target error) bool { return errors.Is(rpctypes.Error(err), target) }

// checkSettled returns nil if a member has a cluster version, and no downgrade is in progress. Only then does
// etcd accept a downgrade to the minor version below. Validating one changes nothing.
func (j *job) checkSettled(ctx context.Context, m Member, minor int) error {
	err := j.requestDowngrade(ctx, m, pb.DowngradeRequest_VALIDATE, minor-1)
	if isEtcdError(err, rpctypes.ErrInvalidDowngradeTargetVersion) {
		return fmt.Errorf("the cluster version is not 3.%d yet", minor)
	}
	return err
}

var errRaised = errors.New("the cluster version has risen")

// checkNotRaised refuses the way back once an upgrade has raised the cluster version, since older programs
// reject the data then. It asks only members with a quorum: the others would prolong an outage.
func (j *job) checkNotRaised(ctx context.Context) error {
	if !j.basis.Up() {
		return nil
	}
	c, err := j.survey(ctx, probe.Options{})
	if c == nil {
		return onlyRefusal(err)
	}
	for _, m := range j.basis.Members {
		if now, _ := c.Member(m.ID); now.Answer == nil || !now.Answer.Quorum {
			continue
		}
		if err := j.checkSettled(ctx, m, j.basis.To.Minor); onlyRefusal(err) != nil {
			return err
		} else if err == nil {
			return fail.Refused(fmt.Errorf("%w to %s, so etcd %s would not start", errRaised,
				j.basis.To.Series(), j.own.Version),
				hint.F("{steward plan close %s --force REASON}; {steward member upgrade plan --to %s}",
					j.plan.ID, j.own.Version))
		}
	}
	return nil
}

func onlyRefusal(err error) error {
	if fail.ExitCode(err) != fail.Unsafe {
		return nil
	}
	return err
}

// check is the first step on every machine, so that nothing restarts unless all can.
func (j *job) check(ctx context.Context) error {
	if _, err := j.Preview(ctx); err != nil {
		return err
	}
	return j.Await(ctx, "checking the cluster", patience, func() error {
		c, err := j.survey(ctx, probe.Options{})
		if err != nil {
			return err
		}
		own, _ := c.Member(j.own.ID)
		if own.Answer == nil {
			return fmt.Errorf("%s does not answer", j.own.Short())
		}
		if !j.own.Version.Matches(own.Answer.Version) {
			return fail.Refused(fmt.Errorf("%s ran etcd %s when the plan was made, and runs %.40q now",
				j.own.Short(), j.own.Version, own.Answer.Version),
				hint.F("{steward plan rollback %s}", j.plan.ID))
		}
		if j.basis.To.Includes(j.own.Version) { // no restart will put it in place
			if err := j.checkLasting(ctx); err != nil {
				return err
			}
		}
		// After a hop by other means, the cluster version follows some seconds later.
		if err = j.checkSettled(ctx, j.own, j.basis.From.Minor); j.basis.Up() {
			return err
		}
		return onlyRefusal(err) // of a user without the role root
	})
}

func (j *job) backup(ctx context.Context) error {
	id, err := j.site.Backup(ctx, j.Say)
	if err != nil {
		return fmt.Errorf("take a backup before the change: %w", err)
	}
	j.Output = map[string]string{"backup": id}
	return nil
}

// enableDowngrade returns when every member has converted its data for the older version.
func (j *job) enableDowngrade(ctx context.Context) error {
	to := j.basis.To.Series()
	return j.Await(ctx, "lowering the cluster version", patience, func() error {
		c, err := j.survey(ctx, probe.Options{})
		if err != nil {
			return err
		}
		// A member with the older version also keeps the cluster version down.
		if !slices.ContainsFunc(c.Members, func(m membership.Member) bool {
			return m.Answer != nil && (m.Answer.Downgrade != "" || to.Matches(m.Answer.Version))
		}) {
			err := j.requestDowngrade(ctx, j.own, pb.DowngradeRequest_ENABLE, to.Minor)
			return cmp.Or(err, errors.New("the downgrade was enabled just now"))
		}
		for _, m := range j.basis.Members {
			if err := j.maintain(ctx, m, func(c pb.MaintenanceClient) error {
				st, err := c.Status(ctx, &pb.StatusRequest{})
				if err == nil && !to.Matches(st.GetVersion()) && !to.Matches(st.GetStorageVersion()) {
					err = fmt.Errorf("its data still has the format of %.20q", st.GetStorageVersion())
				}
				return err
			}); err != nil {
				return fmt.Errorf("%s: %w", m.Short(), err)
			}
		}
		return nil
	})
}

// cancelDowngrade lets etcd raise the cluster version again.
func (j *job) cancelDowngrade(ctx context.Context) error {
	return j.Await(ctx, "canceling the downgrade", patience, func() error {
		c, err := j.survey(ctx, probe.Options{})
		if err != nil {
			return err
		}
		if err := c.CheckLeader(); err != nil {
			return errors.New("the cluster has no leader")
		}
		if !slices.ContainsFunc(c.Members,
			func(m membership.Member) bool { return m.Answer != nil && m.Answer.Downgrade != "" }) {
			return nil
		}
		err = j.requestDowngrade(ctx, j.own, pb.DowngradeRequest_CANCEL, j.basis.To.Minor)
		return cmp.Or(err, errors.New("it was canceled just now"))
	})
}

// compare wants the same hash of all keys from every member.
func (j *job) compare(ctx context.Context) error {
	return j.Await(ctx, "comparing the members", patience, func() error {
		c, err := j.survey(ctx, probe.Options{Hash: true, HashTimeout: patience})
		if err != nil {
			return err
		}
		all := c.Gates(0)
		if differ := slices.Concat(all.SameData(false), all.Alarms("CORRUPT")); len(differ) > 0 {
			return fail.Refused(errors.New(differ[0].String()), differ[0].Safe)
		}
		if unknown := all.SameData(true); len(unknown) > 0 {
			return errors.New(unknown[0].String())
		}
		hash := c.Members[0].Answer.Hash
		j.Say("every member has the hash %08x at revision %d", hash.Sum, hash.Revision)
		return nil
	})
}

func (j *job) verify(ctx context.Context) error {
	return j.Await(ctx, "verifying the versions", patience, func() error {
		if err := j.serves(ctx, j.basis.To); err != nil {
			return err
		}
		if err := j.checkLasting(ctx); err != nil {
			return err
		}
		return j.checkSettled(ctx, j.own, j.basis.To.Minor)
	})
}

// checkLasting refuses if the member, which runs the plan's version, would start with another one next time.
func (j *job) checkLasting(ctx context.Context) error {
	err := j.checkInstalled(ctx, j.basis.To)
	if err == nil || errors.Is(err, errUnknownVersion) {
		return nil
	}
	return fail.Refused(fmt.Errorf("the next start of %s: %w", j.own.Short(), err),
		hint.F("put etcd %s in place, then resume: {steward member upgrade run %s}", j.basis.To, j.plan.ID))
}

// A round of empty requests is small beside etcd's limit of 5,000 entries that wait to be applied.
const senders, requestsPerSender = 16, 16

// advanceLog returns when the member has a raft snapshot that is newer than this step.
//
// A starting etcd replays its log from the last such snapshot. Each start of a member with 3.5 leaves a v2
// request there, on which 3.7.0 to 3.7.3 panic. No API asks for a snapshot: etcd takes one every
// snapshot-count entries. So the step fills the log with requests that change nothing.
func (j *job) advanceLog(ctx context.Context) error {
	dir, err := j.etcd.DataDir()
	if err != nil {
		return err
	}
	var mark uint64
	return j.Await(ctx, "waiting for a raft snapshot", rolling.WhileOpen, func() error {
		conn, err := probe.DialURL(ctx, j.access, j.own.Endpoint, uint64(j.own.ID))
		if err != nil {
			return err
		}
		defer func() { _ = conn.Close() }()
		conn.Limit = max(conn.Limit, requestLimit)
		st, err := pb.NewMaintenanceClient(conn).Status(ctx, &pb.StatusRequest{})
		if err != nil {
			return err
		}
		if mark == 0 {
			mark = st.GetRaftIndex()
		}
		var newest uint64
		for begun := time.Now(); time.Since(begun) < rolling.SayEvery; {
			if newest, err = newestSnapshot(j.host.Path(dir)); err != nil || newest >= mark {
				return err
			}
			if err := sendEmptyRequests(ctx, pb.NewKVClient(conn)); err != nil {
				return rolling.RefusePermission(err)
			}
		}
		return fmt.Errorf("over %d entries since the last one; snapshot-count sets the interval",
			st.GetRaftIndex()-newest)
	})
}

// newestSnapshot returns the index of the last raft snapshot in a data directory; 0 if there is none.
func newestSnapshot(dataDir string) (newest uint64, err error) {
	files, err := os.ReadDir(filepath.Join(dataDir, "member", "snap"))
	for _, f := range files {
		var term, index uint64
		if _, err := fmt.Sscanf(f.Name(), "%16x-%16x", &term, &index); err == nil &&
			strings.HasSuffix(f.Name(), ".snap") {
			newest = max(newest, index)
		}
	}
	return newest, err
}

// sendEmptyRequests deletes a key that does not exist. That passes through raft, and makes no revision.
func sendEmptyRequests(ctx context.Context, kv pb.KVClient) error {
	var all errgroup.Group
	for range senders {
		all.Go(func() (err error) {
			for i := 0; i < requestsPerSender && err == nil; i++ {
				_, err = kv.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: []byte("/steward/upgrade/none")})
			}
			return err
		})
	}
	return all.Wait()
}
