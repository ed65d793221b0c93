package cli

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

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

// An example is the manual's StatefulSet on a real kubelet.
type example struct {
	*fleet
	m       *machines.Machine
	written int64
}

// TestStatefulSet applies the manual's file with local images, and loses one, two and all volumes.
func TestStatefulSet(t *testing.T) {
	lab.Soak(t)
	e := newExample(t)
	e.step("1 grows to 3", func() {
		e.m.Script(t, podKubectl+"scale statefulset etcd --replicas 3")
	})
	e.step("one volume is lost", func() { e.harm("rm -r /srv/%d/member", 0) })
	manual.Shows(t, "pod-rejoins", e.log("etcd-0"))
	e.step("one is damaged", func() { e.harm(fmt.Sprintf(damageDB, "/srv/%d"), 1) })
	e.step("3 shrink to 2, and grow again", func() {
		e.m.Script(t, podKubectl+"scale statefulset etcd --replicas 2; kubectl wait --for delete pod/etcd-2")
		wantShell(t, e.m, 0, "", podKubectl+lab.Documented(t, "docs/operate/pods.md",
			"exec deployment/stewardd -- steward member remove etcd-2 --yes"))
		e.m.Script(t, podKubectl+"scale statefulset etcd --replicas 3")
	})
	e.step("two are lost", func() {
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
		health := wantShell(t, e.m, 3, "", podKubectl+"exec deployment/stewardd -- steward health")
		if regexp.MustCompile(`member replace|restore (plan|survivor)|systemctl|doctor`).MatchString(health) {
			t.Error("health names a command that works only on a master")
		}
		manual.Shows(t, "pod-recover", converse(t, e.m, podKubectl+"exec -it "+named[1]+"; true", "Go on?", "y"))
	})
	e.step("all are lost", func() {
		time.Sleep(15 * time.Second) // for the flush
		e.harm("rm -r /srv/%d/*", 0, 1, 2)
	})
	e.replaceDaemonByChart()
}

func newExample(t *testing.T) *example {
	f := &fleet{t: t, n: machines.Start(t, machines.Options{Count: 1})}
	f.n.Kubeadm(t)
	e := &example{fleet: f, m: f.n.Machines[0]}
	m := e.m
	m.InstallSteward(t)
	m.GivePodsNetwork(t)
	f.prepareHelm(m)
	t.Cleanup(e.printLogs)
	file := string(forge.Must(os.ReadFile(lab.Path("systemd/container/statefulset.yaml"))))
	file = strings.ReplaceAll(file, "localhost/etcd-steward:latest", m.ImportSteward(t))
	file = regexp.MustCompile(`gcr.io/\S+`).ReplaceAllString(file, m.ImportEtcd(t, "3.6", "3.6"))
	m.WriteFile(t, "/root/statefulset.yaml", file, 0o600, "")
	m.WriteFile(t, "/root/volumes.yaml", fmt.Sprintf(localVolume, 0)+fmt.Sprintf(localVolume, 1)+fmt.Sprintf(localVolume, 2),
		0o600, "")
	m.WriteFile(t, "/root/age-identity", f.identity.String(), 0o600, "")
	m.WriteFile(t, "/root/steward.yaml", fmt.Sprintf("store: %s\ns3: {endpoint: '%s'}\nencryption: {recipients: [%s]}\n%s",
		f.s3.URL(), f.s3.Endpoint, f.identity.Recipient(), lab.Documented(t, "docs/operate/pods.md",
			"clusters:\n  - endpoints: [http://etcd:2379]\n    heal: {promote: true}\n")),
		0o600, "")
	// The pods cannot start without the Secret, so the cluster begins with one member.
	m.Script(t, podKubectl+`apply -f volumes.yaml -f statefulset.yaml; mkdir -p /srv/0 /srv/1 /srv/2
		kubectl scale statefulset etcd --replicas 1
		kubectl create secret generic etcd-steward --from-file steward.yaml,signing-key,age-identity,s3-ca \
		--from-literal s3-access-key-id=`+f.s3.Access+` --from-literal s3-secret-access-key=`+f.s3.Secret)
	e.awaitVoters(1)
	return e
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
	e.withClient(0, func(cli *clientv3.Client) error {
		_, err := cli.Put(e.t.Context(), fmt.Sprint("/written/", e.written), writtenValue)
		return err
	})
	e.written++
	began := time.Now()
	do()
	e.awaitVoters(3)
	e.t.Logf("%s: three voters after %v", name, time.Since(began).Round(time.Second))
	for i := range 3 {
		e.withClient(i, func(cli *clientv3.Client) error {
			got, err := cli.Get(e.t.Context(), "/written/", clientv3.WithPrefix(), clientv3.WithCountOnly())
			if err == nil && got.Count != e.written {
				e.t.Fatalf("etcd-%d has %d keys, want %d", i, got.Count, e.written)
			}
			return err
		})
	}
	screen := wantShell(e.t, e.m, 0, "Data of 3 members compared",
		podKubectl+"exec deployment/stewardd -- steward health || test $? = 3")
	if strings.Contains(screen, "CRITICAL") || strings.Contains(screen, "history-break") {
		e.t.Errorf("%s has left a break, or members that differ", name)
	}
}

func (e *example) withClient(member int, use func(*clientv3.Client) error) {
	ip := e.m.Script(e.t, fmt.Sprint(podKubectl, "get -o jsonpath={.status.podIP} pod etcd-", member))
	cli := forge.Must(clientv3.New(clientv3.Config{Endpoints: []string{strings.TrimSpace(ip) + ":2379"}, Logger: zap.NewNop()}))
	defer func() { _ = cli.Close() }()
	lab.Eventually(e.t, time.Minute, "a request", func() error { return use(cli) })
}

func (e *example) awaitVoters(n int) {
	script := fmt.Sprintf(podKubectl+`get pods -l app=etcd | tee /dev/stderr | grep -c '1/1 *Running' | grep -qx %d &&
		kubectl exec deployment/stewardd -- steward member list | tee /dev/stderr | grep -qE '^%[1]d voters?, %[1]d up'`, n)
	lab.Eventually(e.t, 5*time.Minute, fmt.Sprint(n, " voters"), func() error {
		time.Sleep(2 * time.Second)
		return e.m.Run(e.t.Context(), "sh", "-c", script).Err()
	})
}

// replaceDaemonByChart has the chart's Deployment record the same cluster, and promote its learners.
func (e *example) replaceDaemonByChart() {
	e.m.Script(e.t, podKubectl+`delete deployment stewardd
		kubectl create secret generic for-chart --from-file signing-key,s3-ca \
		--from-literal s3-access-key-id=`+e.s3.Access+` --from-literal s3-secret-access-key=`+e.s3.Secret)
	wantShell(e.t, e.m, 0, "exec deployment/stewardd", asAdmin+"helm install --wait --timeout 3m stewardd "+
		"etcd-steward-*.tgz -f values.yaml --set secret=for-chart,mode=Deployment,etcd.onMasters=false "+
		"--set 'cluster.endpoints={http://etcd:2379},cluster.heal.promote=true'")
	e.step("with the chart, one volume is lost", func() { e.harm("rm -r /srv/%d/member", 2) })
	wantShell(e.t, e.m, 0, "recorded through", podKubectl+"exec deployment/stewardd -- steward health || test $? = 3")
}
