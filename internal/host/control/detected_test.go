package control

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"etcd-steward/integration/fixture"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
)

// TestPassedVariable: `docker run -e NAME` passes the unit's value of NAME, and no other variable.
func TestPassedVariable(t *testing.T) {
	root := t.TempDir()
	fixture.Put(t, root, "etc/systemd/system/etcd.service", `[Service]
Environment=ETCD_NAME=m7 ETCD_DATA_DIR=/not/seen
ExecStart=/usr/bin/docker run --rm -e ETCD_NAME -v /srv/etcd:/data etcd:1 etcd --data-dir=/data
`)
	e := only(t, root)
	if dir, err := e.DataDir(); err != nil || e.Member() != "m7" || dir != "/srv/etcd" {
		t.Errorf("got %s in %s, %v", e.Member(), dir, err)
	}
	m := host.Detect(root)
	if _, err := Configure(m, e, map[string]string{"name": "m8"}, "t"); err != nil || e.Member() != "m8" {
		t.Errorf("changed: %s, %v", e.Member(), err)
	}
}

// TestWrapped: a unit that runs etcd by a program that is not known is named, and not passed over as if there
// were none. One that only has to do with etcd is no problem.
func TestWrapped(t *testing.T) {
	for command, want := range map[string]struct{ etcds, missed int }{
		"/usr/bin/nice -n -5 /usr/local/bin/etcd --name=a": {1, 0},
		"/opt/bin/supervise /usr/local/bin/etcd --name=a":  {0, 1},
		"/usr/bin/tar -C /backup /var/lib/etcd":            {0, 0},
		"/usr/local/bin/backup etcd":                       {0, 0},
		"/opt/bin/run /usr/local/bin/etcdctl get a":        {0, 0},
	} {
		root := t.TempDir()
		fixture.Put(t, root, "etc/systemd/system/any.service", "[Service]\nExecStart="+command+"\n")
		m := host.Detect(root)
		if len(m.Missed) != want.missed || len(m.Problems) != want.missed || len(m.Etcds) != want.etcds {
			t.Errorf("%s: %d etcds, problems %v, missed %v", command, len(m.Etcds), m.Problems, m.Missed)
		}
		if _, err := m.Etcd(""); want.missed > 0 && !strings.Contains(fail.AdviceOf(err).String(), "steward.yaml") {
			t.Errorf("%s: no way out in %v, %s", command, err, fail.AdviceOf(err).String())
		}
		if want.missed > 0 && len(Slots(m)) > 0 {
			t.Errorf("%s: another etcd would be made beside it", command)
		}
	}
}

// TestChangeable: changes are refused with the reason if settings are unclear or in files that steward does
// not rewrite. Settings that a script reads from a file are changed there.
func TestChangeable(t *testing.T) {
	change := map[string]string{"name": "m2", "initial-cluster-state": "existing"}
	for name, c := range map[string]struct{ unit, file, want string }{
		"unclear": {"ExecStart=/bin/sh -c 'exec etcd --name=$(hostname) --data-dir=/d'", "", "hostname"},
		"compose": {"WorkingDirectory=/opt\nExecStart=/usr/bin/docker compose up", "", "compose.yaml"},
		"sourced": {
			"ExecStart=/bin/sh -c 'set -a; . /etc/e.conf; exec etcd --data-dir=/d'",
			"# mine\nETCD_NAME='m1'\n", "",
		},
		"written": {"ExecStart=/bin/sh -c 'ETCD_NAME=m1 exec etcd --data-dir=/d'", "", "is not rewritten"},
	} {
		t.Run(name, func(t *testing.T) {
			root := t.TempDir()
			fixture.Put(t, root, "etc/systemd/system/etcd.service", "[Service]\n"+c.unit+"\n")
			fixture.Put(t, root, "etc/e.conf", c.file)
			fixture.Put(t, root, "opt/compose.yaml",
				"services: {e: {image: etcd:1, command: "+
					"[etcd, --name=m1, --data-dir=/d], volumes: ['/d:/d']}}")
			e := only(t, root)
			_, err := Configure(host.Detect(root), e, change, "t")
			if c.want != "" {
				if fail.ExitCode(err) != fail.Unsafe || !strings.Contains(err.Error(), c.want) {
					t.Errorf("got %v, exit %v; want a refusal with %q", err, fail.ExitCode(err), c.want)
				}
				return
			}
			text, _ := os.ReadFile(filepath.Join(root, "etc/e.conf"))
			if err != nil || e.Member() != "m2" ||
				!strings.HasPrefix(string(text), "# mine\nETCD_NAME=m2\n") {
				t.Errorf("%v, member %s, file:\n%s", err, e.Member(), text)
			}
		})
	}
}

// TestContainerAlone: an etcd that docker alone runs is reached by the port that it publishes, and is never
// changed, stopped or started here.
func TestContainerAlone(t *testing.T) {
	root := t.TempDir()
	fixture.Put(t, root, "var/lib/docker/containers/0123456789ab/config.v2.json", `{"Name":"/etcd","Path":"etcd","Args":["--data-dir=/d","--name=m1"],
"State":{"Running":true},"Config":{"Env":["ETCD_LISTEN_CLIENT_URLS=http://0.0.0.0:2379"],"Image":"etcd:1"},"MountPoints":{"/d":{"Source":"/srv/etcd"}}}`)
	fixture.Put(t, root, "var/lib/docker/containers/0123456789ab/hostconfig.json",
		`{"NetworkMode":"default","PortBindings":{"2379/tcp":[{"HostPort":"12379"}]}}`)
	e := only(t, root)
	if got := strings.Join(e.ClientURLs(), " "); got != "http://127.0.0.1:12379" {
		t.Errorf("it is reached at %q", got)
	}
	m := host.Detect(root)
	ctl := &Control{Machine: m} // without Services: it must not come to them
	_, err := Configure(m, e, map[string]string{"name": "m2"}, "t")
	for what, err := range map[string]error{
		"configure": err, "hold": ctl.Hold(t.Context(), e),
		"start": ctl.Start(t.Context(), e), "stop": ctl.Stop(t.Context(), e),
		"release": ctl.Release(t.Context(), e), "enable": ctl.Enable(t.Context(), e,
			true),
	} {
		if fail.ExitCode(err) != fail.Unsafe {
			t.Errorf("%s: got %v, want a refusal", what, err)
		}
	}
}
