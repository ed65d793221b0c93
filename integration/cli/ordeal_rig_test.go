package cli

import (
	"context"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/proto"

	"etcd-steward/backup/planstore"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/store"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/wait"
	"etcd-steward/restore/cluster"
)

// A commander is a machine or a guest.
type commander interface {
	Run(ctx context.Context, args ...string) machines.Result
	Script(t lab.T, text string) string
}

// An ordeal is a fleet whose restores are disturbed. Its first host makes the plans.
type ordeal struct {
	*fleet
	hosts  []commander // of the members
	chance *rand.Rand
	good   *clientv3.GetResponse // the keys of the backup
	files  []string              // of each host, when freeze was called

	plan *plan.Plan // the newest one
	code string
}

const (
	ordealIdentity = "/root/identity.txt"
	ordealKeys     = "ordeal/"
	ordealLimit    = 5 * time.Minute // of one command
)

// newOrdeal backs a cluster up, and then spoils its keys.
func newOrdeal(f *fleet) *ordeal {
	f.t.Helper()
	o := &ordeal{fleet: f, chance: rand.New(rand.NewPCG(lab.Seed(f.t), 0))}
	for _, m := range f.c.Members {
		m.Install(f.t, machines.TestsOf(f.t, "cmd/steward"), "/usr/local/bin/"+mortalName)
		o.hosts = append(o.hosts, m.Machine)
	}
	f.n.Machines[0].WriteFile(f.t, ordealIdentity, f.identity.String()+"\n", 0o600, "")
	o.good = o.writeKeys("good")
	f.c.WaitHealthy(f.t) // every member has applied them
	f.run(0, f.n.Machines[0], "backup", "create")
	o.writeKeys("spoiled")
	return o
}

func (o *ordeal) writeKeys(value string) *clientv3.GetResponse {
	o.t.Helper()
	cli := o.c.Client(o.t, o.c.Members[0].Endpoint)
	for i := range 5 {
		if _, err := cli.Put(o.t.Context(), fmt.Sprint(ordealKeys, i), value); err != nil {
			o.t.Fatal(err)
		}
	}
	return o.keysOn(o.c.Members[0])
}

// keysOn waits until a member answers a linearizable read of the keys.
func (o *ordeal) keysOn(m *machines.Member) (got *clientv3.GetResponse) {
	o.t.Helper()
	lab.Eventually(o.t, 2*time.Minute, m.Name+" answers", func() (err error) {
		cli := o.c.Client(o.t, m.Endpoint) // a new one does not back off
		defer func() { _ = cli.Close() }()
		ctx, cancel := context.WithTimeout(o.t.Context(), 5*time.Second)
		defer cancel()
		got, err = cli.Get(ctx, ordealKeys, clientv3.WithPrefix())
		return err
	})
	return got
}

// varyLayouts puts the second member's data directory on a mount point, and the third one's WAL apart.
func (o *ordeal) varyLayouts() {
	o.t.Helper()
	o.hosts[1].Script(o.t, `systemctl stop etcd; mv /var/lib/etcd/member /root/member
		mount -t tmpfs -o size=16g,mode=700,uid=$(id -u etcd),gid=$(id -g etcd) tmpfs /var/lib/etcd
		mv /root/member /var/lib/etcd/`)
	o.hosts[2].Script(o.t, `systemctl stop etcd; install -d -o etcd -g etcd /srv/etcd
		mv /var/lib/etcd/member/wal /srv/etcd/wal; echo ETCD_WAL_DIR=/srv/etcd/wal >>/etc/etcd.env`)
}

// listFiles prints the state of etcd's unit, and names, owners, modes and checksums of all configuration and
// data. It leaves out what a rollback keeps on purpose: copies of configuration files, and the unused data.
const listFiles = `systemctl is-active -q etcd && echo etcd runs
	find /etc /var/lib/etcd $(ls -d /srv/etcd/wal 2>/dev/null) \
	\( -name 'new-*' -o -name '*-restore-*' -o -path /etc/ssl/certs \) -prune -o -name '*.service.d' -o \
	-printf '%p %u:%g %m %l\n' -type f -exec cksum {} + | sort`

// wantNoLitter wants steward to have left no temporary files, directories and keys.
func (o *ordeal) wantNoLitter(after string) {
	o.t.Helper()
	for i, h := range o.hosts {
		if litter := h.Script(o.t, `find /etc /srv /var/lib/etcd* -ignore_readdir_race -name '.*.tmp-*' \
			-o -name '*.partial' -o -name '*.part' -o -name '*steward-hold*'
			find `+defaultState+` -name one-time-identity`); litter != "" {
			o.t.Fatalf("after %s, m%d still has %s", after, i+1, litter)
		}
	}
}

// freeze stops and disables etcd, so that only steward changes files from now on, and records the files.
func (o *ordeal) freeze() {
	o.t.Helper()
	o.files = nil
	for _, h := range o.hosts {
		o.files = append(o.files, h.Script(o.t, "systemctl disable -q --now etcd\n"+listFiles))
	}
}

// wantUnchanged wants all hosts to be as freeze left them, byte for byte.
func (o *ordeal) wantUnchanged(after string) {
	o.t.Helper()
	for i, h := range o.hosts {
		if now := h.Script(o.t, listFiles); now != o.files[i] {
			o.t.Fatalf("after %s, m%d has gained\n%sand lost\n%s", after, i+1, linesOnlyIn(now, o.files[i]),
				linesOnlyIn(o.files[i], now))
		}
	}
}

func linesOnlyIn(text, other string) string {
	return strings.Join(slices.DeleteFunc(slices.Collect(strings.Lines(text)), func(line string) bool {
		return strings.Contains(other, line)
	}), "")
}

// wantServed wants a member to serve the keys of the backup in a new cluster, and returns that cluster's ID.
func (o *ordeal) wantServed(m *machines.Member) uint64 {
	o.t.Helper()
	got := o.keysOn(m)
	same := len(got.Kvs) == len(o.good.Kvs)
	for i := 0; same && i < len(got.Kvs); i++ {
		same = proto.Equal(got.Kvs[i], o.good.Kvs[i])
	}
	if !same || got.Header.ClusterId == o.good.Header.ClusterId {
		o.t.Fatalf("%s serves %v (%v), want %v in a new cluster", m.Name, got.Kvs, got.Header, o.good.Kvs)
	}
	return got.Header.ClusterId
}

// wantRestored checks the end state of the newest plan on all hosts.
func (o *ordeal) wantRestored() {
	o.t.Helper()
	o.wantPhase(plan.Done)
	b, err := cluster.BasisOf(o.plan)
	if err != nil {
		o.t.Fatal(err)
	}
	for i, m := range o.c.Members {
		if id := o.wantServed(m); id != uint64(b.ClusterID) {
			o.t.Errorf("%s serves cluster %x, want %s", m.Name, id, b.ClusterID)
		}
		o.hosts[i].Script(o.t, "grep -q "+b.Token+` /etc/etcd.env; systemctl is-enabled -q etcd
			find /var/lib/etcd* -path '*bak-*/member/snap/db' | grep -q .`)
	}
	fresh := filepath.Join(o.s3.Dir, o.s3.Bucket, "lab/main", b.ClusterID.String()+"-*/snapshots/*/*.json")
	if manifests, _ := filepath.Glob(fresh); manifests == nil {
		o.t.Errorf("the new cluster has no backup at %s", fresh)
	}
	o.wantNoLitter("the restore")
}

func (o *ordeal) storedPlans() *planstore.Store {
	o.t.Helper()
	st, err := store.Open(o.t.Context(), o.s3.StoreConfig())
	if err != nil {
		o.t.Fatal(err)
	}
	r, err := repo.Open(o.t.Context(), st, "main")
	if err != nil {
		o.t.Fatal(err)
	}
	return planstore.Open(r, o.t.TempDir(), o.t.Logf)
}

func (o *ordeal) wantPhase(want plan.Phase) {
	o.t.Helper()
	if st, err := o.storedPlans().Status(o.t.Context(), o.plan.ID); err != nil || st.Phase != want {
		o.t.Fatalf("the plan's status is %+v, %v; want %s", st, err, want)
	}
}

// restoreOn runs `steward restore` on a host. With points, it is killed at the first one that it reaches.
func (o *ordeal) restoreOn(ctx context.Context, h commander, points []string, args ...string) (
	r machines.Result, killed string,
) {
	ctx, cancel := context.WithTimeout(ctx, lab.Busy(ordealLimit))
	defer cancel()
	program := "steward"
	if len(points) > 0 {
		program = mortalName
	}
	r = h.Run(ctx, slices.Concat([]string{
		"env", "CREDENTIALS_DIRECTORY=/etc/steward/credentials", codeVariable + "=" + o.code,
		deathVariable + "=" + strings.Join(points, ","), program, "restore",
	}, args, []string{"--yes"})...)
	o.t.Logf("m%d# steward restore %s: exit code %d\n%s", slices.Index(o.hosts, h)+1, strings.Join(args, " "),
		r.Code, r.Stderr[max(0, len(r.Stderr)-1000):])
	if found := killedAt.FindStringSubmatch(r.Stderr); found != nil {
		killed = found[1]
	}
	return r, killed
}

// openPlan makes a plan, of which no step has begun.
func (o *ordeal) openPlan() {
	o.t.Helper()
	r, killed := o.restoreOn(o.t.Context(), o.hosts[0], []string{announced}, "plan", "--identity",
		ordealIdentity)
	if killed == "" {
		o.t.Fatalf("no plan was opened: %v", r.Err())
	}
	o.code = restoreCode.FindStringSubmatch(r.Stderr)[1]
	all := o.storedPlans()
	id, err := all.Newest(o.t.Context())
	if err == nil {
		o.plan, err = all.Load(o.t.Context(), id)
	}
	if err != nil {
		o.t.Fatal(err)
	}
}

var (
	planOver     = regexp.MustCompile(`the last one is (done|rolled)`)
	failedBefore = regexp.MustCompile(`which comes before .* failed on`)
)

// awaitsResume reports, after a pause, whether a command ended because another host has not resumed yet.
func awaitsResume(ctx context.Context, r machines.Result) bool {
	return failedBefore.MatchString(r.Stderr) && wait.Sleep(ctx, time.Second) == nil
}

// complete types `restore run` or `restore rollback` on all hosts, and again after a kill at each of the
// points. It returns the points that were reached.
func (o *ordeal) complete(verb string, points ...string) []string {
	o.t.Helper()
	reached := make([][]string, len(o.hosts))
	all, ctx := errgroup.WithContext(o.t.Context())
	for i, h := range o.hosts {
		all.Go(func() error {
			for left := slices.Clone(points); ; {
				switch r, killed := o.restoreOn(ctx, h, left, verb); {
				case killed != "":
					reached[i] = append(reached[i], killed)
					left = slices.DeleteFunc(left, func(p string) bool { return p == killed })
				case awaitsResume(ctx, r):
				case planOver.MatchString(r.Stderr):
					return nil
				default:
					return r.Err()
				}
			}
		})
	}
	if err := all.Wait(); err != nil {
		o.t.Fatalf("steward restore %s: %v", verb, err)
	}
	return slices.Concat(reached...)
}

// advance types `restore run` on all hosts, waits for the end of the victims' commands, and then kills the
// others. Hosts die at the points, and at the latest before a rollback becomes impossible.
func (o *ordeal) advance(victims []int, points ...string) []machines.Result {
	final := stepsWhere(o.plan.Steps, func(s plan.Step) bool { return s.Final })
	points = append(pointsOf(final, "before local begin"), points...)
	ctx, cancel := context.WithCancel(o.t.Context())
	results := make([]machines.Result, len(o.hosts))
	var awaited, others sync.WaitGroup
	for i, h := range o.hosts {
		group := &others
		if slices.Contains(victims, i) {
			group = &awaited
		}
		group.Go(func() {
			for again := true; again; {
				results[i], _ = o.restoreOn(ctx, h, points, "run")
				again = group == &others && awaitsResume(ctx, results[i])
			}
		})
	}
	awaited.Wait()
	cancel()
	others.Wait()
	return results
}

// killAt runs the plan until each host that has one of the points was killed there.
func (o *ordeal) killAt(points ...string) {
	o.t.Helper()
	var victims []int
	for _, point := range points {
		victims = append(victims, slices.IndexFunc(o.c.Members, func(m *machines.Member) bool {
			return strings.HasSuffix(point, "-"+m.MemberName)
		}))
	}
	results := o.advance(victims, points...)
	for i, point := range points {
		if r := results[victims[i]]; !strings.Contains(r.Stderr, fmt.Sprintf("killed at %q", point)) {
			o.t.Fatalf("%q was not reached: %v", point, r.Err())
		}
	}
}

// rollBack rolls the plan back, with kills at the points, and wants the old state.
func (o *ordeal) rollBack(after string, points ...string) (reached []string) {
	o.t.Helper()
	reached = o.complete("rollback", points...)
	o.wantPhase(plan.RolledBack)
	o.wantUnchanged(after + " and a rollback")
	o.wantNoLitter(after + " and a rollback")
	return reached
}

// somePoints returns n of the points by chance, in their order.
func (o *ordeal) somePoints(n int, points []string) (some []string) {
	for _, i := range slices.Sorted(slices.Values(o.chance.Perm(len(points))[:n])) {
		some = append(some, points[i])
	}
	return some
}

var sentenceAndHint = regexp.MustCompile(`(?m)^steward: (.+)\nhint: .+\n\z`)

// wantRefusal wants a command to end with an exit code, one line that matches says, and a hint.
func (o *ordeal) wantRefusal(what string, r machines.Result, code int, says string) {
	o.t.Helper()
	found := sentenceAndHint.FindStringSubmatch(r.Stderr)
	if r.Code != code || found == nil || !regexp.MustCompile(says).MatchString(found[1]) {
		o.t.Errorf("%s: want exit code %d, one line with %q, and a hint; got exit code %d:\n%s", what, code,
			says, r.Code, r.Stderr[max(0, len(r.Stderr)-1000):])
	}
}
