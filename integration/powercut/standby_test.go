package powercut

import (
	"errors"
	"fmt"
	"path/filepath"
	"testing"

	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/standby"
	"etcd-steward/integration/repotest"
)

// A stage is a repository at one moment. A standby follows one after the other.
type stage struct {
	objects objects
	head    object.Revision
}

// stagePlan has what happens before each stage, beside changes.
var stagePlan = []struct{ snapshot, proof, move bool }{
	{snapshot: true}, {proof: true}, {}, {snapshot: true}, {}, {proof: true}, {move: true},
}

func stageName(i int) string { return fmt.Sprint("stage", i) }

// prepareStages records a history, and stores each stage of it in S3.
func (r *rig) prepareStages(t *testing.T) {
	ctx, st := t.Context(), repotest.StoreOf(t)
	to := must(repotest.TrustingAnybody(repo.Open(ctx, st, cluster)))
	for i, next := range stagePlan {
		if next.snapshot {
			if err := r.site.createBackup(ctx, to, t.TempDir()); err != nil {
				t.Fatal(err)
			}
		}
		rec := must(startRecorder(ctx, r.site, to, t.TempDir()))
		write := func(n int) error {
			must(r.load.Run(ctx, n))
			rev := object.Revision(must(r.etcd.Put(ctx, "last", "1")).Header.Revision)
			return waitUntil(ctx, "it is stored", func() bool { return rec.Status().Stored >= rev })
		}
		err := write(30)
		if next.proof { // it is stored with the next segment
			rec.Prove()
			err = errors.Join(err, waitUntil(ctx, "a proof", func() bool { return rec.Status().Proof > 0 }))
		}
		if err = errors.Join(err, write(5), rec.stop()); err != nil {
			t.Fatal(err)
		}
		r.stages = append(r.stages, stage{readObjects(t, st), headOf(ctx, r.etcd)})
		s3 := r.site.openStore(ctx, stageName(i))
		for key, data := range r.stages[i].objects {
			repotest.PutRaw(t, s3, key, data)
		}
	}
}

// updateStandby calls what the job of stewardd calls, for each stage.
func updateStandby(w *worker) error {
	for i, next := range stagePlan {
		w.beginStep(stageName(i))
		o := standby.Options{
			Dir: guestDisk + "/standby", Identities: w.Site.identities(),
			Repo: must(repo.Open(w.ctx, w.Site.openStore(w.ctx, stageName(i)), cluster)).TrustingAnybody(),
		}
		if next.move {
			if err := moveStandby(w, o); err != nil {
				return err
			}
		}
		status, err := standby.Update(w.ctx, o)
		if err != nil {
			return err
		}
		w.note(mark{Kind: acknowledged, Revision: status.Revision})
	}
	return nil
}

// moveStandby takes the database as a restore does, which then changes it.
func moveStandby(w *worker, o standby.Options) error {
	l := must(point.Locate(w.ctx, o.Repo, point.Point{}, point.Options{Identities: o.Identities}))
	_, use, err := standby.Move(w.ctx, o.Dir, l, point.MaterialiseOptions{Path: guestDisk + "/moved"})
	if err == nil && !use.Renamed {
		return fmt.Errorf("the standby was not renamed: %s", use)
	}
	return err
}

var errUnusable = errors.New("the standby is not used")

// checkStandby restores from the standby as it was left, updates it, and restores from it again.
func checkStandby(s *scene) (string, error) {
	at := max(len(s.past.named(stepBegins))-1, 0)
	now, dir := s.stages[at], filepath.Join(s.disk, "standby")
	r := s.repositoryOf(now.objects)
	restore := func() error {
		to := s.newFile()
		to.TailOnly = true // the least that a restore checks
		if _, _, err := standby.Materialise(s.ctx, dir, must(s.locate(r, point.Point{})), to); err != nil {
			return fmt.Errorf("%w: %w", errUnusable, err)
		}
		return s.compareWithEtcd(s.ctx, to.Path, now.head)
	}
	// Only a new snapshot or a move may interrupt the standby's service.
	next := stagePlan[at]
	replacing := (next.snapshot || next.move) && s.past.last(acknowledged).Revision != now.head
	outcome, before := "ok: usable before the update", restore()
	switch {
	case before == nil:
	case !errors.Is(before, errUnusable):
		return "", before
	case !s.lied && !replacing:
		return "", before
	default:
		outcome = "ok: usable after the update"
	}
	status, err := standby.Update(s.ctx, standby.Options{Dir: dir, Repo: r, Identities: s.site.identities()})
	if err != nil {
		return s.ifLied("detected: the update fails", err)
	}
	if status.Divergence != nil || status.Revision != now.head {
		return "", fmt.Errorf("the standby is at %+v, want revision %d", status, now.head)
	}
	if err = restore(); errors.Is(err, errUnusable) {
		return s.ifLied("detected late: the update succeeds, a restore finds the damage", err)
	}
	return outcome, err
}
