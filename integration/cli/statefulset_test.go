package cli

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"etcd-steward/integration/forge"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
	"etcd-steward/integration/manual"
)

const localVolume = `---
{apiVersion: v1, kind: PersistentVolume, metadata: {name: v%[1]d}, spec: {
  capacity: {storage: 8Gi}, accessModes: [ReadWriteOnce], local: {path: /srv/%[1]d},
  claimRef: {namespace: default, name: data-etcd-%[1]d},
  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/os, operator: Exists}]}]}}}}
`

const podKubectl = asAdmin + "kubectl "

const upgradeChart = asAdmin + "helm upgrade --install etcd etcd-steward-*.tgz -f values.yaml -f members.yaml "

// An example is the chart's StatefulSet on a real kubelet, as the manual installs it.
type example struct {
	*fleet
	m       *machines.Machine
	tls     *tls.Config
	daemon  string // runs a command in stewardd's pod
	written int64
	alarmed atomic.Bool // a critical notification has arrived
}

// TestStatefulSet installs the chart with TLS and authentication, and loses one, two and all volumes.
func TestStatefulSet(t *testing.T) {
	lab.Soak(t)
	e := newExample(t)
	e.install()
	e.step("an upgrade replaces all pods", func() {
		e.m.Script(t, upgradeChart+"--set etcd.settings.snapshot-count=20000; "+
			"kubectl rollout status --timeout 5m statefulset/etcd")
	})
	wantShell(t, e.m, 1, "TLS cannot be turned", upgradeChart+"--set etcd.tlsSecret=")
	wantShell(t, e.m, 0, "bytes only", e.daemon+"steward backup verify")
	if out := wantShell(t, e.m, 0, "", podKubectl+lab.Documented(t, "docs/start/helm.md",
		"exec etcd-0 -c etcd -- /steward/steward backup verify")); strings.Contains(out, "bytes only") {
		t.Error("the member lacks the identity")
	}
	wantShell(t, e.m, 0, "steward_backup_age_seconds",
		podKubectl+"get --raw /api/v1/namespaces/default/pods/$(kubectl get pod -l app=etcd-stewardd "+
			"-o jsonpath={.items[0].metadata.name}):7379/proxy/metrics | grep ^steward_backup_age")
	e.step("one volume is lost", func() { e.harm("rm -r /srv/%d/member", 0) })
	manual.Shows(t, "pod-rejoins", e.log("etcd-0"))
	e.step("one is damaged", func() { e.harm(fmt.Sprintf(damageDB, "/srv/%d"), 1) })
	e.step("3 shrink to 2, and grow again", e.shrinkAndGrow)
	e.step("two are lost", func() {
		e.alarmed.Store(false)
		e.harm("rm -r /srv/%d/*", 0, 1)
		command := regexp.MustCompile(`kubectl exec -it (etcd-2 .* recover)`)
		var named []string
		lab.Eventually(t, 3*time.Minute, "the empty members name the command", func() error {
			named = command.FindStringSubmatch(e.log("etcd-1"))
			if named == nil || !command.MatchString(e.log("etcd-0")) {
				return fmt.Errorf("they say: %s", e.log("etcd-1"))
			}
			return nil
		})
		manual.Shows(t, "pod-waits", e.log("etcd-1"))
		health := wantShell(t, e.m, 0, "", e.daemon+"steward health || echo exit $?")
		if !strings.Contains(health, "no quorum to check the password") || !strings.HasSuffix(health, "exit 3\n") {
			t.Error("health does not say that it cannot log in without a quorum")
		}
		if regexp.MustCompile(`member replace|restore (plan|survivor)|systemctl|doctor`).MatchString(health) {
			t.Error("health names a command that works only on a master")
		}
		lab.Eventually(t, 2*time.Minute, "a notification", func() error {
			if !e.alarmed.Load() {
				return errors.New("none is critical")
			}
			return nil
		})
		manual.Shows(t, "pod-recover", converse(t, e.m, podKubectl+"exec -it "+named[1]+"; true", "Go on?", "y"))
	})
	e.step("all are lost, and the backup lacks authentication", func() {
		e.withClient(0, "root", func(cli *clientv3.Client) error {
			_, err := cli.AuthDisable(t.Context())
			return err
		})
		wantShell(t, e.m, 0, "", e.daemon+"steward backup create")
		e.harm("rm -r /srv/%d/*", 0, 1, 2)
	})
	e.replaceDaemon()
}

func newExample(t *testing.T) *example {
	f := &fleet{t: t, n: machines.Start(t, machines.Options{Count: 1})}
	f.n.Kubeadm(t)
	e := &example{fleet: f, m: f.n.Machines[0], daemon: podKubectl + "exec deployment/etcd-stewardd -- "}
	m := e.m
	m.InstallSteward(t)
	m.GivePodsNetwork(t)
	f.prepareHelm(m)
	t.Cleanup(e.printLogs)
	values := lab.Documented(t, "docs/start/helm.md",
		"mode: StatefulSet\nwithholdIdentity: true\netcd:\n  tlsSecret: etcd-tls\n  auth: true\n")
	// On a busy machine, etcd would take seconds to check a password.
	values += "  settings: {bcrypt-cost: 4}\n"
	m.WriteFile(t, "/root/members.yaml", values+"  onePerNode: false\n  image: "+m.ImportEtcd(t, "3.6", "3.6")+
		"\nconfig: {notify: {after: 1s}}\ncluster: {health: {interval: 5s}}\n", 0o600, "")
	m.WriteFile(t, "/root/volumes.yaml", fmt.Sprintf(localVolume, 0)+fmt.Sprintf(localVolume, 1)+fmt.Sprintf(localVolume, 2),
		0o600, "")
	m.WriteFile(t, "/root/age-identity", f.identity.String(), 0o600, "")
	m.WriteFile(t, "/root/etcd-password", lab.RootPassword+"\n", 0o600, "")
	m.WriteFile(t, "/root/notify-urls", "generic+"+e.listenForAlarms()+"/hook\n", 0o600, "")
	e.newCA()
	m.Script(t, podKubectl+`apply -f volumes.yaml; mkdir -p /srv/0 /srv/1 /srv/2
		kubectl create secret generic etcd-steward --from-file signing-key,age-identity,s3-ca,etcd-password,notify-urls \
		--from-literal s3-access-key-id=`+f.s3.Access+` --from-literal s3-secret-access-key=`+f.s3.Secret)
	return e
}

// newCA writes the Secret etcd-tls with a certificate of a new CA, which the test's clients then use too.
func (e *example) newCA() {
	t := e.t
	ca := lab.NewCA(t)
	names := lab.Documented(t, "docs/start/helm.md",
		`localhost, etcd.default.svc, etcd-members.default.svc, "*.etcd-members.default.svc"`)
	pair := ca.IssueFor(t, "etcd", time.Now().Add(lab.Valid), strings.Split(strings.ReplaceAll(names, `"`, ""), ", ")...)
	e.tls = lab.ClientTLS(t, ca, pair)
	for name, file := range map[string]string{"ca.crt": ca.File, "tls.crt": pair.Cert, "tls.key": pair.Key} {
		e.m.Install(t, file, "/root/"+name)
	}
	e.m.Script(t, podKubectl+`create secret generic etcd-tls --from-file ca.crt,tls.crt,tls.key \
		--dry-run=client -o yaml | kubectl apply -f -`)
}

// shrinkAndGrow lets the removed member's claim join again.
func (e *example) shrinkAndGrow() {
	const page = "docs/operate/pods.md"
	wantShell(e.t, e.m, 0, "", podKubectl+lab.Documented(e.t, page,
		`exec deployment/etcd-stewardd -- steward member remove etcd-2 --yes --force "shrinking"`))
	e.m.Script(e.t, upgradeChart+"--reuse-values "+lab.Documented(e.t, page, "--set etcd.replicas=2")+
		"; kubectl wait --for delete --timeout 2m pod/etcd-2")
	e.awaitVoters(2)
	e.m.Script(e.t, upgradeChart+"--reuse-values --set etcd.replicas=3")
}

// TestStatefulSetRoutines types the manual's routines: an import, an undo, etcdctl, a new CA and an upgrade.
func TestStatefulSetRoutines(t *testing.T) {
	lab.Soak(t)
	e := newExample(t)
	manualHas := func(text string) string { return lab.Documented(t, "docs/start/helm.md", text) }
	e.m.Install(t, lab.Tool(t, "etcdctl"), "/usr/bin/etcdctl")
	e.importData()
	e.step("a key is put back in a member's pod", func() {
		const apply = "steward keys apply /written/0 --id newest --overwrite --yes"
		wantShell(t, e.m, 0, "", e.daemon+"steward backup create")
		e.withClient(0, "root", func(cli *clientv3.Client) error {
			_, err := cli.Put(t.Context(), "/written/0", "wrong")
			return err
		})
		refusal := wantShell(t, e.m, 2, "no identity", e.daemon+apply+" 2>&1")
		named := regexp.MustCompile(`kubectl exec .* --yes`).FindString(refusal)
		wantShell(t, e.m, 0, "Overwritten: 1 key", asAdmin+named)
	})
	// Unlike etcd's own image, the test's has no etcdctl.
	e.m.Script(t, asAdmin+`uid=$(kubectl get pod etcd-0 -o jsonpath={.metadata.uid})
		cp /usr/bin/etcdctl /var/lib/kubelet/pods/$uid/volumes/kubernetes.io~empty-dir/steward`)
	etcdctl := manualHas(`etcdctl --endpoints https://localhost:2379 --user "root:$(cat etcd-password)" \
  --cacert /etc/steward/etcd-ca --cert /etc/steward/etcd-cert --key /etc/steward/etcd-key `)
	etcdctl = "kubectl exec -i etcd-0 -c etcd -- /steward/" + etcdctl
	wantShell(t, e.m, 0, "^root\n$", asAdmin+etcdctl+"user list")
	wantShell(t, e.m, 0, "Password updated", asAdmin+"cat etcd-password | "+etcdctl+
		manualHas("user passwd root --interactive=false"))
	e.step("a new CA", func() {
		e.newCA()
		e.m.Script(t, asAdmin+manualHas("kubectl delete pod -l 'app in (etcd,etcd-stewardd)'"))
	})
	e.step("etcd 3.7", func() {
		e.m.Script(t, upgradeChart+"--set etcd.image="+e.m.ImportEtcd(t, "3.7", "3.7")+
			"; kubectl rollout status --timeout 5m statefulset/etcd")
	})
	wantShell(t, e.m, 0, `(?s)( 3\.7\..*){3}`, e.daemon+"steward member list")
}

// importData installs the chart with the one key of an etcd 3.5 that has neither TLS nor a password.
func (e *example) importData() {
	t := e.t
	old := lab.StartEtcd(t, lab.EtcdOptions{Version: "3.5", UnsafeNoFsync: true})
	for _, args := range [][]string{
		{"put", "/written/0", writtenValue}, {"snapshot", "save", e.m.Root + "/root/old.db"},
	} {
		etcdctl := exec.CommandContext(t.Context(), lab.Tool(t, "etcdctl"),
			append(args, "--endpoints", old.Endpoint(0))...)
		if out, err := etcdctl.CombinedOutput(); err != nil {
			t.Fatalf("%v: %v\n%s", args, err, out)
		}
	}
	e.written++
	own := strings.NewReplacer("etcd-backups", e.s3.Bucket, "https://s3.example.com", e.s3.Endpoint,
		"age1…", e.identity.Recipient().String())
	typed := func(text string) string { return own.Replace(lab.Documented(t, "docs/start/helm.md", text)) }
	wantShell(t, e.m, 0, "", asAdmin+e.operatorKeys()+typed(
		`steward backup create --from-file old.db --store s3://etcd-backups/import \
  --s3-endpoint https://s3.example.com --recipient age1… --signing-key-file signing-key`)+" --s3-ca-file s3-ca")
	e.m.Script(t, upgradeChart+"--wait "+typed("--set etcd.restoreFrom=s3://etcd-backups/import"))
	e.m.Script(t, upgradeChart+"--wait")
	e.awaitVoters(3)
}

// listenForAlarms returns the URL of a webhook.
func (e *example) listenForAlarms() string {
	hook := &httptest.Server{
		Listener: forge.Must(new(net.ListenConfig).Listen(e.t.Context(), "tcp", e.n.HostIP+":0")),
		Config: &http.Server{Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			if text, _ := io.ReadAll(r.Body); strings.Contains(string(text), "CRITICAL") {
				e.alarmed.Store(true)
			}
		})},
	}
	hook.Start()
	e.t.Cleanup(hook.Close)
	return hook.URL
}

// install forgets etcd.new at first, and then types what the chart's notes say.
func (e *example) install() {
	wantShell(e.t, e.m, 0, "--set etcd.new=true", upgradeChart)
	lab.Eventually(e.t, 3*time.Minute, "the first member asks for --new", func() error {
		time.Sleep(2 * time.Second)
		if log := e.log("etcd-0"); !strings.Contains(log, "--new") {
			return fmt.Errorf("it says: %s", log)
		}
		return nil
	})
	notes := wantShell(e.t, e.m, 0, "etcd-stewardd ed25519:", upgradeChart+"--set etcd.new=true")
	wantShell(e.t, e.m, 0, "deleted", asAdmin+regexp.MustCompile(`kubectl .* delete pod .*`).FindString(notes))
	e.m.Script(e.t, podKubectl+"rollout status --timeout 5m statefulset/etcd")
	e.awaitVoters(3)
	e.m.Script(e.t, podKubectl+"rollout status --timeout 2m deployment/etcd-stewardd")
}

func (e *example) log(pod string) string {
	return e.m.Run(e.t.Context(), "sh", "-c", podKubectl+"logs -c etcd "+pod+" | grep -v '^{'").Stdout
}

func (e *example) printLogs() {
	logs, _ := filepath.Glob(e.m.Root + "/var/log/pods/default_*/*/*.log")
	for _, path := range logs {
		text, _ := os.ReadFile(path)
		text = regexp.MustCompile(`.*"level":"(info|warn)".*\n`).ReplaceAll(text, nil)
		if e.t.Failed() {
			e.t.Logf("%s:\n%s", path, text[max(0, len(text)-4000):])
		}
	}
}

// harm changes volumes while their pods are frozen, and then has those replaced.
func (e *example) harm(script string, members ...int) {
	var freeze, change, pods string
	for _, i := range members {
		freeze += fmt.Sprintf("kill -STOP $(grep -lsa ETCD_NAME=etcd-%d /proc/[0-9]*/environ | cut -d/ -f3); ", i)
		change += fmt.Sprintf(script, i) + "; "
		pods += fmt.Sprint(" etcd-", i)
	}
	e.m.Script(e.t, asAdmin+freeze+change+"kubectl delete pod --grace-period 1"+pods)
}

// step writes, does something, and waits until three equal voters have all writes.
func (e *example) step(name string, do func()) {
	e.withClient(0, "root", func(cli *clientv3.Client) error {
		_, err := cli.Put(e.t.Context(), fmt.Sprint("/written/", e.written), writtenValue)
		return err
	})
	e.written++
	began := time.Now()
	do()
	e.awaitVoters(3)
	e.t.Logf("%s: three voters after %v", name, time.Since(began).Round(time.Second))
	for i := range 3 {
		e.withClient(i, "", func(cli *clientv3.Client) error {
			_, err := cli.Get(e.t.Context(), "/written/0")
			if errors.Is(err, rpctypes.ErrUserEmpty) {
				return nil
			}
			if err == nil {
				e.t.Fatalf("%s: etcd-%d is ready, and asks for no password", name, i)
			}
			return err
		})
		e.withClient(i, "root", func(cli *clientv3.Client) error {
			got, err := cli.Get(e.t.Context(), "/written/", clientv3.WithPrefix(), clientv3.WithCountOnly())
			if err == nil && got.Count != e.written {
				e.t.Fatalf("etcd-%d has %d keys, want %d", i, got.Count, e.written)
			}
			return err
		})
	}
	screen := wantShell(e.t, e.m, 0, "Data of 3 members compared",
		e.daemon+"steward health || test $? = 3")
	if strings.Contains(screen, "CRITICAL") || strings.Contains(screen, "history-break") {
		e.t.Errorf("%s has left a break, or members that differ", name)
	}
}

func (e *example) withClient(member int, user string, use func(*clientv3.Client) error) {
	ip := e.m.Script(e.t, fmt.Sprint(podKubectl, "get -o jsonpath={.status.podIP} pod etcd-", member))
	lab.Eventually(e.t, time.Minute, "a request", func() error {
		cli, err := clientv3.New(clientv3.Config{
			Endpoints: []string{"https://" + strings.TrimSpace(ip) + ":2379"}, TLS: e.tls, Logger: zap.NewNop(),
			Username: user, Password: lab.RootPassword, DialTimeout: 10 * time.Second,
			DialOptions: []grpc.DialOption{grpc.WithAuthority("etcd.default.svc")}, // the name in the certificate
		})
		if err != nil {
			return err
		}
		defer func() { _ = cli.Close() }()
		return use(cli)
	})
}

func (e *example) awaitVoters(n int) {
	script := fmt.Sprintf(podKubectl+`get pods -l app=etcd | tee /dev/stderr | grep -c '1/1 *Running' | grep -qx %d &&
		(%ssteward member list) | tee /dev/stderr | grep -qE '^%[1]d voters?, %[1]d up'`, n, e.daemon)
	lab.Eventually(e.t, 5*time.Minute, fmt.Sprint(n, " voters"), func() error {
		time.Sleep(2 * time.Second)
		return e.m.Run(e.t.Context(), "sh", "-c", script).Err()
	})
}

// replaceDaemon has the chart's mode Deployment record the same cluster, and promote its learners. Its
// Secrets get Kubernetes' default mode.
func (e *example) replaceDaemon() {
	e.m.Script(e.t, podKubectl+`delete deployment etcd-stewardd
		helm template stewardd etcd-steward-*.tgz -f values.yaml --set mode=Deployment,etcd.onMasters=false \
		--set 'cluster.endpoints={https://etcd.default.svc:2379},cluster.heal.promote=true' \
		--set etcd.tlsSecret=etcd-tls,cluster.username=root >daemon.yaml
		sed -e '/defaultMode: 0400/d' -e 's/, mode: 0400//' daemon.yaml | kubectl apply -f -
		kubectl rollout status --timeout 3m deployment/stewardd`)
	wantShell(e.t, e.m, 0, `^644\n644\n$`,
		"cd /proc/$(pgrep -nx stewardd)/root; stat -Lc %a etc/steward/age-identity var/lib/steward/signing-key")
	e.daemon = podKubectl + "exec deployment/stewardd -- "
	e.step("with mode Deployment, one volume is lost", func() { e.harm("rm -r /srv/%d/member", 2) })
	wantShell(e.t, e.m, 0, "recorded through", e.daemon+"steward health || test $? = 3")
}
