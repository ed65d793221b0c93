package control

import (
	"context"
	"encoding/json"
	"maps"
	"os"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"etcd-steward/integration/fixture"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
)

func succeed(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func textOf(t *testing.T, root, file string) string {
	t.Helper()
	text, err := os.ReadFile(root + file)
	succeed(t, err)
	return string(text)
}

// checkRestored compares a tree with an earlier snapshot, apart from kept files.
func checkRestored(t *testing.T, root string, before map[string]string) {
	t.Helper()
	now := snapshot(t, root)
	maps.DeleteFunc(now, func(name, _ string) bool {
		return before[name] == "" &&
			(strings.Contains(name, ".steward-") || strings.Contains(name, ".undone-"))
	})
	if diff := cmp.Diff(before, now); diff != "" {
		t.Errorf("the files differ:\n%s", diff)
	}
}

// TestConfigureTLS checks for every flavour that CheckTLS predicts the result, that etcd finds the files, and
// that UndoEdits restores every byte.
func TestConfigureTLS(t *testing.T) {
	for _, name := range configurable {
		t.Run(name, func(t *testing.T) {
			root := unpackMachine(t, name)
			m, e, before := host.Detect(root), only(t, root), snapshot(t, root)
			dir := "/srv/tls"
			if e.Container && e.Kind == host.Unit {
				err := CheckTLS(m, e, map[string]string{"cert-file": dir + "/a"})
				if !strings.Contains(fail.AdviceOf(err).String(), "-v /srv/tls:/srv/tls:ro") {
					t.Errorf("without a mount: %v", err)
				}
				dir = e.Mounts[0].Host
			}
			changes := map[string]string{
				"auto-tls": "", "peer-auto-tls": "", "client-cert-auth": "true",
				"peer-client-cert-auth": "true", "listen-client-urls": "http://[::1]:2379,https://[::1]:2379",
			}
			files := []string{"cert-file", "key-file", "client-cert-file", "peer-trusted-ca-file"}
			for _, flag := range files {
				changes[flag] = dir + "/" + flag
			}
			refusal := CheckTLS(m, e, changes)
			checkRestored(t, root, before)
			if refusable(name) && fail.ExitCode(refusal) == fail.Unsafe {
				t.Log(refusal)
				return
			}
			for range 2 {
				succeed(t, ConfigureTLS(m, e, changes, "t"))
				succeed(t, SetEtcdctl(m, e, "/ca", "/cert", "/key", "t"))
			}
			for _, flag := range files {
				if file, err := only(t, root).HostPath(e.Value(flag)); file != changes[flag] {
					t.Errorf("%s is %s: %v", flag, file, err)
				}
			}
			if name == "kubespray-host" && e.Etcdctl["ETCDCTL_KEY"].Value != "/key" {
				t.Errorf("etcdctl has %v", values(e.Etcdctl))
			}
			succeed(t, UndoEdits(m, "t", EditsOf(m, e, "t")))
			checkRestored(t, root, before)
		})
	}
}

const podFile = "/etc/kubernetes/manifests/etcd.yaml"

// podDiff is a manifest with the lines that TLS removes (<) and adds (>).
const podDiff = ` kind: Pod
 metadata:
   annotations:
<    kubeadm.kubernetes.io/etcd.advertise-client-urls: http://a:2379
>    kubeadm.kubernetes.io/etcd.advertise-client-urls: https://a:2379
   name: etcd # a comment
 spec:
   containers:
   - command:
     - etcd
     - --listen-peer-urls=http://a:2381
<    - --auto-tls
>    - --advertise-client-urls=http://a:2379,https://a:2379
>    - --cert-file=/certs/a.crt
>    - --key-file=/srv/keys/a.key
>    - --listen-client-urls=http://a:2379,https://a:2379
>    - --listen-metrics-urls=http://127.0.0.1:2382
>    - --trusted-ca-file=/steward/certs/ca.crt
     ports:
     - {name: client, containerPort: 2379}
     livenessProbe:
       httpGet:
         path: /health
<        port: client
>        port: 2382
>        host: 127.0.0.1
>        scheme: HTTP
     readinessProbe:
       tcpSocket: {port: 2379}
     startupProbe:
<      exec:
<        command: [etcdctl, get, a]
       periodSeconds: 5
>      httpGet:
>        path: '/health?exclude=NOSPACE&serializable=true'
>        host: 127.0.0.1
>        port: 2382
>        scheme: HTTP
     volumeMounts:
     - mountPath: /certs
       name: etcd-certs
>    - mountPath: /steward/certs
>      name: etcd-certs-2
>      readOnly: true
>    - mountPath: /srv/keys
>      name: etcd-certs-3
>      readOnly: true
   hostNetwork: true
   volumes:
   - {name: etcd-certs, hostPath: {path: /srv/tls}}
>  - hostPath:
>      path: /certs
>      type: DirectoryOrCreate
>    name: etcd-certs-2
>  - hostPath:
>      path: /srv/keys
>      type: DirectoryOrCreate
>    name: etcd-certs-3
`

func podWithout(mark byte) string {
	var b strings.Builder
	for line := range strings.Lines(podDiff) {
		if line[0] != mark {
			b.WriteString(line[1:])
		}
	}
	return b.String()
}

func TestConfigureTLSPod(t *testing.T) {
	root := t.TempDir()
	fixture.Put(t, root, podFile, podWithout('>'))
	const urls = "http://a:2379,https://a:2379"
	for range 2 {
		succeed(t, ConfigureTLS(host.Detect(root), only(t, root), map[string]string{
			"listen-client-urls": urls, "advertise-client-urls": urls, "auto-tls": "",
			"cert-file": "/srv/tls/a.crt", "key-file": "/srv/keys/a.key", "trusted-ca-file": "/certs/ca.crt",
		}, "t"))
		if diff := cmp.Diff(podWithout('<'), textOf(t, root, podFile)); diff != "" {
			t.Fatal(diff)
		}
	}
}

func TestToggleMark(t *testing.T) {
	for _, text := range []string{
		podWithout('>'), "metadata:\n    name: a\nspec: {}\n", `{"metadata":   {"name": "a"}}`,
	} {
		root := t.TempDir()
		fixture.Put(t, root, podFile, text)
		for i := range 4 {
			before := textOf(t, root, podFile)
			succeed(t, toggleMark(host.Detect(root), podFile, []byte(before)))
			now := textOf(t, root, podFile)
			if samePod([]byte(before), []byte(now)) || i%2 == 1 && now != text ||
				json.Valid([]byte(text)) != json.Valid([]byte(now)) {
				t.Fatalf("restart %d of\n%s\nleft\n%s", i+1, text, now)
			}
		}
	}
}

// jobs is a systemd whose units all run.
type jobs struct {
	Services
	units []string
}

func (*jobs) Reload(context.Context) error { return nil }
func (*jobs) State(context.Context, string) (UnitState, error) {
	return UnitState{Active: "active"}, nil
}

func (j *jobs) Do(_ context.Context, _ Verb, unit string) error {
	j.units = append(j.units, unit)
	return nil
}

func TestSwitchDaemon(t *testing.T) {
	const other = "  - {name: other, endpoints: ['http://b:2379']} # stays\n"
	for _, installed := range []bool{true, false} {
		root := t.TempDir()
		fixture.Put(t, root, podFile, podWithout('<'))
		fixture.Put(t, root, daemonConfig,
			"clusters:\n  - name: a\n    endpoints:\n    - http://a:2379\n"+other)
		files, restarts := "    tls:\n      ca: /ca\n      cert: /cert\n      key: /key\n", 0
		if installed {
			fixture.Put(t, root, "usr/lib/systemd/system/"+daemonUnit, "[Service]\nExecStart=/bin/stewardd\n")
			files, restarts = "", 4
		}
		before, systemd := snapshot(t, root), &jobs{}
		c := Control{Machine: host.Detect(root), Services: systemd}
		for range 2 {
			succeed(t, c.SwitchDaemon(t.Context(), only(t, root), "/ca", "/cert", "/key", "t"))
		}
		want := "clusters:\n  - name: a\n    endpoints:\n    - https://a:2379\n" + files + other
		if diff := cmp.Diff(want, textOf(t, root, daemonConfig)); diff != "" {
			t.Error(diff)
		}
		const line = "\nLoadCredential=etcd-key.a:/key\n"
		if installed && (strings.Count(textOf(t, root, daemonDropIn), line) != 1 ||
			!strings.Contains(textOf(t, root, watcherDropIn), "\nPathChanged=/cert\n")) {
			t.Errorf("the drop-ins are wrong: %v", snapshot(t, root))
		}
		for range 2 {
			succeed(t, c.UndoSwitchDaemon(t.Context(), "t"))
		}
		checkRestored(t, root, before)
		if len(systemd.units) != restarts {
			t.Errorf("restarted %v", systemd.units)
		}
	}
}
