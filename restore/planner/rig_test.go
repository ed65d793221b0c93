package planner

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"filippo.io/age"

	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/integration/fixture"
	"etcd-steward/integration/repotest"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/term"
	"etcd-steward/restore/cluster"
)

// A person gives the same answer to every question. The text has all that they have read.
type person struct {
	strings.Builder
	present, agrees bool
}

func (p *person) Note(format string, a ...any) { fmt.Fprintf(p, format+"\n", a...) }

func (p *person) Preview(show func(*term.Page)) error {
	var page term.Page
	show(&page)
	p.WriteString(page.String())
	return nil
}

func (p *person) Confirm(_ context.Context, question string) error {
	p.Note("%s", question)
	if !p.agrees {
		return errors.New("aborted")
	}
	return nil
}

func (p *person) Decide(ctx context.Context, question string) error { return p.Confirm(ctx, question) }

func (p *person) Interactive() bool { return p.present }

func (p *person) Usage(format string, a ...any) error {
	return fail.New(fail.Usage, fmt.Errorf(format, a...), "")
}

// fixedSources have a repository, and no endpoint of etcd. What planning must not call, panics.
type fixedSources struct {
	Sources
	repo *repo.Repo
}

func (s fixedSources) PinsHosts() bool                                { return false }
func (s fixedSources) ClusterOf(*host.Workload) string                { return "" }
func (s fixedSources) RefuseRecipients() error                        { return nil }
func (s fixedSources) EncryptAsBefore([]string) []string              { return nil }
func (s fixedSources) KeepURLs(*repo.Repo, map[string][]byte) error   { return nil }
func (s fixedSources) EtcdName() string                               { return "etcd" }
func (s fixedSources) ClusterName() string                            { return "" }
func (s fixedSources) Repository(context.Context) (*repo.Repo, error) { return s.repo, nil }

func (s fixedSources) Access() (probe.Access, error)                           { return probe.Access{}, nil }
func (s fixedSources) IdentitiesOrAsk(context.Context) ([]age.Identity, error) { return nil, nil }
func (s fixedSources) KeepIdentities([]age.Identity)                           {}
func (s fixedSources) BackupInto(string)                                       {}
func (s fixedSources) Beside(cluster.Secondary) Sources                        { return s }

func (s fixedSources) AccessTo(*host.Machine, *host.Workload) (probe.Access, error) {
	return s.Access()
}

// Where the kubelet reads manifests, and where steward holds them back.
const (
	manifests = "etc/kubernetes/manifests/"
	parked    = "etc/kubernetes/steward-parked/"
)

// A rig is m2, one of three masters, as files below a directory. It has a kubelet, and no etcd yet.
type rig struct {
	t           *testing.T
	root, state string
	person      *person
	sources     fixedSources
	backup      *object.Manifest
}

func newRig(t *testing.T) *rig {
	t.Helper()
	r := &rig{t: t, root: t.TempDir(), state: filepath.Join(t.TempDir(), "state"), person: new(person)}
	fixture.Put(t, r.root, "proc/self/.keep", "")
	fixture.Put(t, r.root, "proc/7/cmdline", "kubelet\x00")
	stored, err := repo.Open(t.Context(), repotest.StoreOf(t), "main")
	r.must(err)
	signer := repotest.NewHost(t, "m1")
	r.sources = fixedSources{repo: stored.Trusting(signer.Policy(signer))}

	// Without a trial, nothing reads the content of a backup that is not encrypted.
	m, data := repotest.NewManifest(object.Timeline{Cluster: repotest.ClusterA, Cut: 1}, 42, time.Now())
	m.Object.Recipients, m.Object.Key = nil, object.DataKey(m.Timeline, 42, m.ID, false)
	m.Object.Blocks = []object.Block{{Size: m.Object.Size, SHA256: m.Object.SHA256}}
	for i := 1; i <= 3; i++ {
		m.Source.Members = append(m.Source.Members, object.ClusterMember{
			Name: fmt.Sprint("m", i), PeerURLs: []string{fmt.Sprintf("http://127.0.0.%d:12380", i)},
		})
	}
	r.must(r.sources.repo.PutData(t.Context(), m, repotest.Source(data)))
	r.must(r.sources.repo.PutManifest(t.Context(), m))
	r.backup = m
	return r
}

func (r *rig) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

// addEtcd writes the static pod of an etcd, whose peer port follows its client port. It returns the data
// directory.
func (r *rig) addEtcd(dir, name string, port int) string {
	data := filepath.Join(r.t.TempDir(), name) // a restore looks beside it, without regard to the root
	fixture.Put(r.t, r.root, data+"/.keep", "")
	fixture.Put(r.t, r.root, dir+name+".yaml", fmt.Sprintf(`metadata: {name: %s, namespace: kube-system}
spec:
  containers:
  - image: etcd:3.6.16
    command:
    - etcd
    - --name=m2
    - --data-dir=%[2]s
    - --listen-client-urls=http://127.0.0.2:%[3]d
    - --advertise-client-urls=http://127.0.0.2:%[3]d
    - --listen-peer-urls=http://127.0.0.2:%[4]d
    - --initial-advertise-peer-urls=http://127.0.0.2:%[4]d
    - --initial-cluster=m1=http://127.0.0.1:%[4]d,m2=http://127.0.0.2:%[4]d,m3=http://127.0.0.3:%[4]d
    volumeMounts: [{name: data, mountPath: %[2]s}]
  volumes: [{name: data, hostPath: {path: %[2]s}}]
`, name, data, port, port+1))
	return data
}

// node returns the master as a new process finds it.
func (r *rig) node() *Node {
	return &Node{
		Person: r.person, Sources: r.sources, Hostname: "m2", StateDir: r.state,
		Machine: func() *host.Machine { return host.Detect(r.root) }, NewControl: control.New,
	}
}

// draft plans a restore of the newest point, and returns what the other masters would read.
func draft(ctx context.Context, n *Node, o Options) (*plan.Plan, cluster.Basis, error) {
	o.SkipChecks = []string{trialCheck, clockCheck}
	o.Point = func(_ context.Context, r *repo.Repo) (*repo.Repo, point.Point, error) {
		return r, point.Point{}, nil
	}
	r, err := n.Plan(ctx, o)
	if err != nil {
		return nil, cluster.Basis{}, err
	}
	p, err := r.Draft()
	if err != nil {
		return nil, cluster.Basis{}, err
	}
	b, err := cluster.BasisOf(p)
	return p, b, err
}
