package survivor

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc/metadata"

	"etcd-steward/backup/dbfile"
	"etcd-steward/integration/lab"
	"etcd-steward/restore/survivor/salvage"
)

// TestAppliedAsEtcdDoes sends random requests to etcd, which refuses many, and copies its database now and
// then. Wherever the log begins, no copy is called damaged. Applying the log to a copy gives etcd's later
// keys and leases, or names a doubt.
func TestAppliedAsEtcdDoes(t *testing.T) {
	t.Parallel()
	versions, copies := lab.Versions(), 25
	if lab.Thorough() {
		versions = append(versions, "3.4")
	}
	if lab.Soaking() {
		copies = 150
	}
	for _, version := range versions {
		for _, auth := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s auth %t", version, auth), func(t *testing.T) {
				t.Parallel()
				d := startDifferential(t, version, auth)
				for i := range copies {
					if i == copies/5 { // until here, the database is too small for a branch
						d.fill()
					}
					for range 1 + d.rng.IntN(25) {
						d.send(i > copies/2) // an alarm leaves much in doubt
					}
					d.copy()
				}
				d.c.Kill(0)
				d.judge()
			})
		}
	}
}

// A differential is an etcd whose clients keep their tokens until they are told to log in again.
type differential struct {
	t      *testing.T
	rng    *rand.Rand
	c      *lab.Cluster
	cli    *clientv3.Client
	auth   bool
	tokens map[string]string
	copies []dbCopy
}

type dbCopy struct {
	path   string
	index  uint64
	keys   contents
	leases []int64
}

func startDifferential(t *testing.T, version string, auth bool) *differential {
	dir := t.TempDir()
	secret := filepath.Join(dir, "secret")
	must(t, os.WriteFile(secret, []byte("signs the tokens"), 0o600))
	m := &lab.EtcdMember{Name: "m0", DataDir: filepath.Join(dir, "m0"), PeerURL: "http://" + lab.FreeAddr(t)}
	if version == "3.4" { // Debian's program takes the place of the lab's
		cache, err := os.UserCacheDir()
		must(t, err)
		program := filepath.Join(cache, "etcd-steward", "etcd-server", "usr", "bin", "etcd")
		_, err = os.Stat(program)
		if err != nil {
			lab.Unavailable(t, "Debian's etcd is not unpacked", "make setup")
		}
		m.Enter = []string{"sh", "-c", `shift; exec "$0" "$@"`, program}
		version = "3.6"
	}
	// Without fsync, etcd 3.4 does not even write the end of its log.
	o := lab.EtcdOptions{Version: version, UnsafeNoFsync: m.Enter == nil, ExtraArgs: []string{
		"--bcrypt-cost=4", "--auth-token=jwt,sign-method=HS256,ttl=1h,priv-key=" + secret,
	}}
	c := lab.StartEtcdMembers(t, o, []*lab.EtcdMember{m})
	config := clientv3.Config{Endpoints: c.Endpoints(), MaxUnaryRetries: 1, Logger: zap.NewNop()}
	cli, err := clientv3.New(config)
	must(t, err)
	t.Cleanup(func() { _ = cli.Close() })
	d := &differential{
		t: t, rng: rand.New(rand.NewPCG(lab.Seed(t), 0)), c: c, cli: cli, auth: auth,
		tokens: map[string]string{},
	}
	if auth {
		_, errUser := d.cli.UserAdd(t.Context(), "app", lab.RootPassword)
		_, errRole := d.cli.RoleAdd(t.Context(), "app")
		_, errGrant := d.cli.UserGrantRole(t.Context(), "app", "app")
		_, err := d.cli.RoleGrantPermission(t.Context(), "app", "k", "k5", clientv3.PermissionType(clientv3.PermReadWrite))
		must(t, cmp.Or(errUser, errRole, errGrant, err))
		lab.EnableAuth(t, d.cli)
		d.as("root", true)
		d.as("app", true)
	}
	return d
}

// as returns a context with a user's last token. A user who has never logged in is anonymous.
func (d *differential) as(user string, logIn bool) context.Context {
	if logIn && d.auth {
		r, err := pb.NewAuthClient(d.cli.ActiveConnection()).Authenticate(d.t.Context(),
			&pb.AuthenticateRequest{Name: user, Password: lab.RootPassword})
		must(d.t, err)
		d.tokens[user] = r.GetToken()
	}
	if d.tokens[user] == "" {
		return d.t.Context()
	}
	return metadata.AppendToOutgoingContext(d.t.Context(), rpctypes.TokenFieldNameGRPC, d.tokens[user])
}

func (d *differential) fill() {
	for i := range 20 {
		_, err := d.cli.Put(d.as("root", true), fmt.Sprint("filler", i), fmt.Sprintf("%0500d", i))
		must(d.t, err)
	}
}

func (d *differential) send(alarms bool) {
	user := []string{"root", "root", "root", "root", "app", "app", "app", "nobody"}[d.rng.IntN(8)]
	ctx := d.as(user, user != "nobody" && d.rng.IntN(5) == 0)
	name, key := fmt.Sprint("extra", d.rng.IntN(2)), []string{"k5", "k7", "o"}[d.rng.IntN(3)]
	end := []string{"", "k9", "p", "\x00"}[d.rng.IntN(4)]
	dice := d.rng.IntN(400)
	if dice == 10 && !alarms {
		return
	}
	switch dice {
	case 0:
		_, _ = d.cli.UserAdd(ctx, name, "password")
	case 1:
		_, _ = d.cli.UserDelete(ctx, name)
	case 2:
		_, _ = d.cli.UserChangePassword(ctx, name, "another")
	case 3:
		_, _ = d.cli.RoleAdd(ctx, name)
	case 4:
		_, _ = d.cli.RoleDelete(ctx, name)
	case 5:
		_, _ = d.cli.UserGrantRole(ctx, "app", name)
	case 6:
		_, _ = d.cli.UserRevokeRole(ctx, "app", name)
	case 7, 8:
		_, _ = d.cli.RoleGrantPermission(ctx, "app", key, end, clientv3.PermissionType(d.rng.IntN(3)))
	case 9:
		_, _ = d.cli.RoleRevokePermission(ctx, "app", key, end)
	case 10:
		_, _ = pb.NewMaintenanceClient(d.cli.ActiveConnection()).Alarm(ctx, &pb.AlarmRequest{
			Action: pb.AlarmRequest_ACTIVATE, Alarm: pb.AlarmType_CORRUPT, MemberID: 1,
		})
	default:
		anyRequest(ctx, d.rng, d.c, d.cli, alarms)
	}
}

func (d *differential) copy() {
	t, ctx := d.t, d.as("root", true)
	c := dbCopy{path: filepath.Join(t.TempDir(), "db"), keys: contents{}}
	all, err := d.cli.Get(ctx, "", clientv3.WithPrefix())
	must(t, err)
	for _, kv := range all.Kvs {
		c.keys.add(kv)
	}
	status, err := pb.NewMaintenanceClient(d.cli.ActiveConnection()).Status(ctx, &pb.StatusRequest{})
	must(t, err)
	c.index = status.GetRaftIndex()
	r, err := d.cli.Snapshot(ctx)
	must(t, err)
	var image bytes.Buffer
	_, err = image.ReadFrom(r)
	must(t, cmp.Or(err, r.Close(), os.WriteFile(c.path, image.Bytes(), 0o600)))
	c.leases = leasesOfFile(t, c.path)
	d.copies = append(d.copies, c)
}

func leasesOfFile(t *testing.T, path string) (ids []int64) {
	var stored salvage.ApplierSettings
	must(t, dbfile.Read(path, func(f *dbfile.File) error {
		return f.Settings(func(bucket string, key, value []byte) { must(t, stored.Add(bucket, key, value)) })
	}))
	return slices.DeleteFunc([]int64{1, 2, 3}, func(id int64) bool { return !stored.HasLease(id) })
}

// log returns a function that gives a part of the member's log.
func (d *differential) log() func(first, last uint64) salvage.Log {
	dir, requests := filesOf(d.c.DataDir(0), "").wal, map[uint64][]byte{}
	log, err := readLog(dir, 0, Position{})
	must(d.t, err)
	if log.last.Index < d.copies[len(d.copies)-1].index {
		d.t.Fatalf("the log ends at index %d", log.last.Index)
	}
	log.requests(d.t.Context(), dir, func(index uint64, request []byte) { requests[index] = request })
	return func(first, last uint64) salvage.Log {
		return func(visit func(uint64, []byte)) error {
			for index := first; index <= min(last, log.last.Index); index++ {
				visit(index, requests[index])
			}
			return nil
		}
	}
}

func (d *differential) judge() {
	t, part, certain := d.t, d.log(), 0
	for i, c := range d.copies {
		for range 10 {
			first := 1 + d.rng.Uint64N(c.index)
			must(t, dbfile.Read(c.path, func(f *dbfile.File) error {
				r, err := salvage.Audit(t.Context(), f, part(first, math.MaxUint64))
				if r.Doubt != "" {
					t.Errorf("index %d, with the log from %d, is sound, but %s", c.index, first, r.Doubt)
				}
				return err
			}))
		}
		d.salvage(salvage.Input{Log: part(1, c.index), WholeLog: true}, c, "the whole log")
		for _, later := range d.copies[i:min(i+3, len(d.copies))] {
			first := 1 + d.rng.Uint64N(d.copies[max(i-3, 0)].index)
			from := fmt.Sprintf("index %d and the log from %d", c.index, first)
			if d.salvage(salvage.Input{DB: c.path, Log: part(first, later.index)}, later, from) {
				certain++
			}
		}
	}
	t.Logf("%d salvages of about %d name no doubt", certain, 3*len(d.copies))
	if certain == 0 {
		t.Error("every salvage names a doubt")
	}
}

// salvage reports whether the result names no doubt about its keys.
func (d *differential) salvage(in salvage.Input, want dbCopy, from string) (certain bool) {
	t, out := d.t, filepath.Join(d.t.TempDir(), "db")
	r, err := salvage.Run(t.Context(), in, out)
	if err != nil && len(want.keys) == 0 {
		return false
	}
	must(t, err)
	certain = len(r.Missing)+r.Undecided.Count+r.Stale.Count+r.Unvouched.Count == 0 && !r.Unaligned
	wrong, leases := want.keys.differences(contentsOfFile(t, out)), leasesOfFile(t, out)
	if certain && (len(wrong) > 0 || !slices.Equal(leases, want.leases)) {
		t.Errorf("index %d, from %s: %q; leases %v, not %v; %+v", want.index, from, wrong, leases, want.leases, r)
	}
	return certain
}
