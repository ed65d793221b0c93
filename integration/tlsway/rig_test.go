package tlsway

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"etcd-steward/integration/lab"
	"etcd-steward/integration/load"
	"etcd-steward/integration/machines"
)

// A way is three masters and their clients. The operator works on the first, and stewardd on the second.
type way struct {
	layout
	t       *testing.T
	net     *machines.Net
	cluster *machines.Cluster
	server  *machines.APIServer
	dir     string // has the clients' files
	writers []*load.Writer
	secure  *load.Writer
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func readFile(t *testing.T, path ...string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(path...))
	must(t, err)
	return string(text)
}

func newWay(t *testing.T, l layout) *way {
	w, count := &way{layout: l, t: t, dir: t.TempDir()}, 3
	if l.apart {
		count++
	}
	w.net = machines.Start(t, machines.Options{Count: count, IPv6: l.etcd.IPv6})
	for _, m := range w.net.Machines {
		m.InstallSteward(t)
		m.Install(t, lab.Tool(t, "etcdctl"), "/usr/local/bin/etcdctl")
	}
	l.etcd.PlainHTTP, l.etcd.Machines = true, w.net.Machines[:3]
	// With the default, an overloaded host causes elections, which fail writes. More makes each stop slower.
	l.etcd.Settings = map[string]string{
		"election-timeout": fmt.Sprint(lab.Busy(2 * time.Second).Milliseconds()),
	}
	w.cluster = machines.Etcd(t, w.net, l.etcd)
	if l.docker {
		w.cluster.MoveToDocker(t, w.cluster.Members[1])
	}
	if lab.Racing { // beside all other tests, even a healthy etcd can take more than the default 2 s
		l.api.Flags = []string{"--etcd-readycheck-timeout=30s", "--etcd-healthcheck-timeout=30s"}
	}
	w.server = w.cluster.StartAPIServer(t, w.net.Machines[count-1], l.api)
	w.configureSteward()
	w.net.Machines[1].Systemctl(t, "start", "stewardd")
	w.server.WaitReady(t)
	return w
}

func (w *way) configureSteward() {
	text := "clusters:\n  - name: main\n    changes: {flush: 2s}\n"
	if w.listed {
		text += "    endpoints: ['" + strings.Join(w.cluster.Endpoints(), "', '") + "']\n"
	}
	w.net.ConfigureSteward(w.t, text)
}

// hostAddress returns a pattern for the address from which the test's clients come.
func (w *way) hostAddress() string {
	if w.etcd.IPv6 {
		return w.net.HostIP6 + `\b`
	}
	return regexp.QuoteMeta(w.net.HostIP) + `\b`
}

// documented returns a command, which must be in docs/operate/tls.md.
func (w *way) documented(command string) string {
	w.t.Helper()
	return lab.Documented(w.t, "docs/operate/tls.md", command)
}

func (w *way) mustType(command string) {
	w.t.Helper()
	w.net.Machines[0].Script(w.t, "cd /root; "+w.documented(command))
}

// A run is the commands of one plan, one per machine.
type run struct {
	*way
	commands []*machines.Process
	refused  int // the machine whose command awaitRefusal saw end
	began    time.Time
	outages  func() []outage
	stalls   func() []outage
}

// patience bounds each wait for a plan.
const patience = 10 * time.Minute

// begin starts a plan on the first machine, and joins it on the others.
func (w *way) begin(command, flags string) *run {
	r := &run{way: w, began: time.Now()}
	r.outages, r.stalls = watch(w.t, w.server.Ready), watch(w.t, w.recording())
	if w.apart {
		flags += " --api-server " + w.server.Name
	}
	r.commands = append(r.commands, r.typeOn(0, w.documented(command)+flags))
	code := r.awaitText(`asks for this code: (\S+)`)[1]
	join, _, _ := strings.Cut(command, " --")
	for i := 1; i < len(w.net.Machines); i++ {
		r.commands = append(r.commands, r.typeOn(i, "env STEWARD_PLAN_CODE="+code+" "+join))
	}
	return r
}

func (r *run) typeOn(machine int, command string) *machines.Process {
	return r.net.Machines[machine].Exec(r.t, "sh", "-c", "cd /root; exec "+command+" --yes")
}

// awaitText waits until a command has printed a pattern. None may end meanwhile.
func (r *run) awaitText(pattern string) (found []string) {
	r.t.Helper()
	re := regexp.MustCompile(pattern)
	lab.Eventually(r.t, patience, pattern, func() error {
		for _, p := range r.commands {
			if p.Ended() {
				r.t.Fatalf("%s ended before %q: %v\n%s", p.Name, pattern, p.Err(), p.Tail(4000))
			}
			if found = re.FindStringSubmatch(p.Printed()); found != nil {
				return nil
			}
		}
		return errors.New("not printed")
	})
	return found
}

// awaitRefusal waits until a command exits with 4 and a pattern, and returns the command in its hint.
func (r *run) awaitRefusal(pattern string) string {
	r.t.Helper()
	lab.Eventually(r.t, patience, "a refusal", func() error {
		if r.refused = slices.IndexFunc(r.commands, (*machines.Process).Ended); r.refused < 0 {
			return errors.New("all commands run")
		}
		return nil
	})
	p := r.commands[r.refused]
	re := regexp.MustCompile(pattern + `.*hint: .*?(steward tls rotate ca[\w -]*)`)
	found := re.FindStringSubmatch(p.Printed())
	if found == nil || fmt.Sprint(p.Err()) != "exit status 4" {
		r.t.Fatalf("%s did not refuse with %q: %v\n%s", p.Name, pattern, p.Err(), p.Tail(4000))
	}
	return found[1]
}

func (r *run) resume(command string) { r.commands[r.refused] = r.typeOn(r.refused, command) }

// awaitEnd waits until all commands have succeeded.
func (r *run) awaitEnd() {
	t := r.t
	t.Helper()
	lab.Eventually(t, patience, "the end of the plan", func() (err error) {
		for _, p := range r.commands {
			if !p.Ended() {
				err = fmt.Errorf("%s runs", p.Name)
			} else if p.Err() != nil {
				t.Fatalf("%s: %v\n%s", p.Name, p.Err(), p.Tail(4000))
			}
		}
		return err
	})
	t.Logf("after %v:\n%s", time.Since(r.began), r.commands[0].Tail(250))
	for _, p := range r.commands {
		if strings.Contains(p.Printed(), "restarting the kubelet") {
			t.Errorf("%s restarted a kubelet that works", p.Name)
		}
	}
}

// finish is awaitEnd. The API server may be unready only for its own restarts.
func (r *run) finish(restarts int) {
	t := r.t
	t.Helper()
	r.awaitEnd()
	r.server.WaitReady(t)
	for _, o := range r.outages() {
		switch t.Logf("the API server was not ready %v", o); {
		case o.restart:
			restarts--
		case r.api.AllMembers: // with a single endpoint, it waits for that member's restart
			t.Error("the API server was not restarting then")
		}
	}
	if restarts < 0 {
		t.Errorf("the API server restarted more often than planned, by %d", -restarts)
	}
	for _, o := range r.stalls() {
		if o.length > lab.Busy(time.Minute) {
			t.Errorf("stewardd did not record %v", o)
		} else if o.length > 3*time.Second {
			t.Logf("stewardd fell behind %v", o)
		}
	}
}
