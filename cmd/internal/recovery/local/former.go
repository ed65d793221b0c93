package local

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/atomicfile"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/probe"
)

// formerMark has the voters that are expected back. Each etcd of the machine has its own.
func formerMark(c *session.Session) string {
	cluster := c.Typed(session.Cluster)
	if c.Value(session.Etcd) == "" && cluster == "" {
		return "former"
	}
	return "former-" + filepath.Base(cluster+"-"+c.Value(session.Etcd))
}

func noteFormer(c *session.Session, voters []recovery.Member) error {
	marks := marksOf(c)
	if len(voters) == 0 {
		err := os.Remove(filepath.Join(marks.dir, formerMark(c)))
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	}
	return atomicfile.WriteState(marks.dir, formerMark(c), voters)
}

func readFormer(c *session.Session) ([]recovery.Member, error) {
	file := filepath.Join(marksOf(c).dir, formerMark(c))
	if _, err := os.Lstat(file); errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	voters, err := atomicfile.ReadState[[]recovery.Member](filepath.Split(file))
	if err != nil {
		return nil, fail.Hint(fmt.Errorf("read which voters are expected back, from %s: %w", file, err),
			hint.F("to go on without that list: {mv %s %[1]s.damaged}", file))
	}
	return voters, nil
}

// formerKey has the voters that are expected back, for the masters of a cluster without a store. Their own
// disks and settings may not list all of them. It exists only from a restore until they are back.
const formerKey = "etcd-steward/expected-voters"

// shareFormer copies this master's list into its etcd. Unless isNew is set, it only updates a copy. A failure
// stops no recovery, since this master still knows.
func shareFormer(ctx context.Context, s *session.Session, isNew bool) {
	voters, _ := readFormer(s) // the look has reported it
	text, _ := json.Marshal(voters)
	access, err := s.Access()
	if err != nil || s.Config.Store != "" {
		return
	}
	isNeeded := isNew && len(voters) > 0
	v, err := probe.Look(ctx, access, probe.Options{GivenOnly: true})
	if err == nil {
		err = withKV(ctx, access, v, func(kv pb.KVClient) (err error) {
			if len(voters) == 0 { // if the list stays, all on it are back
				_, err = kv.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: []byte(formerKey)})
			} else if isNeeded = isNew || len(askFormer(ctx, kv)) > 0; isNeeded {
				_, err = kv.Put(ctx, &pb.PutRequest{Key: []byte(formerKey), Value: text})
			}
			return err
		})
	}
	if err != nil && isNeeded {
		s.Warn("only this master knows which ones are still missing (%v); when all are back, type here: %s", err,
			hint.F("{steward recover}"))
	}
}

// askFormer returns none if the key cannot be read.
func askFormer(ctx context.Context, kv pb.KVClient) (voters []recovery.Member) {
	got, _ := kv.Range(ctx, &pb.RangeRequest{Key: []byte(formerKey)})
	if len(got.GetKvs()) == 0 || json.Unmarshal(got.Kvs[0].Value, &voters) != nil {
		return nil
	}
	return voters
}

// withKV calls use for the first member of a view that has a quorum.
func withKV(ctx context.Context, access probe.Access, v *probe.View, use func(pb.KVClient) error) error {
	for _, a := range v.Answering() {
		if !a.Quorum {
			continue
		}
		if conn, err := probe.DialURL(ctx, access, a.Endpoint, a.MemberID); err == nil {
			defer func() { _ = conn.Close() }()
			return use(pb.NewKVClient(conn))
		}
	}
	return errors.New("no member with a quorum answers")
}

// findFormer prefers this master's own list.
func (l *look) findFormer(ctx context.Context, v *probe.View) (err error) {
	f := &l.facts
	if f.Former, err = readFormer(l.Session); err == nil && f.Former == nil && l.Config.Store == "" {
		_ = withKV(ctx, l.access, v, func(kv pb.KVClient) error { // the look reports a lost quorum
			f.Former = askFormer(ctx, kv)
			return nil
		})
	}
	return err
}

func (j *job) updateFormer(ctx context.Context) error {
	if err := noteFormer(j.Base, j.Members); err != nil {
		return err
	}
	if s, err := j.Session(); err == nil { // an empty machine has no etcd to tell
		shareFormer(ctx, s, false)
	}
	return nil
}
