package tlsway

import (
	"strings"
	"testing"
	"time"

	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
	"etcd-steward/integration/manual"
)

// A layout is one way to set up the masters.
type layout struct {
	etcd machines.EtcdOptions
	api  machines.APIServerOptions
	// apart puts the API server on a fourth machine, and docker the second member into a container.
	apart, docker bool
	// listed names the endpoints in steward.yaml. Otherwise they are detected.
	listed bool
	// forgets leaves a client with its old certificate, which steward must find in etcd's log.
	forgets bool
	enable  string // further flags
}

func TestWay(t *testing.T) {
	lab.System(t)
	t.Parallel()
	walk(t, layout{api: machines.APIServerOptions{AllMembers: true}, listed: true})
}

func TestWayLayouts(t *testing.T) {
	lab.Soak(t)
	type etcd = machines.EtcdOptions
	unit := machines.APIServerOptions{AllMembers: true, Unit: true}
	kubelet := machines.Kubelet{Real: true}
	for name, l := range map[string]layout{
		"kubeadm": {etcd: etcd{Flavour: machines.StaticPod, Kubelet: kubelet}, forgets: true},
		"apart":   {etcd: etcd{Flavour: machines.YAML, Version: "3.5"}, api: unit, apart: true, listed: true},
		"docker-ipv6": {
			etcd: etcd{IPv6: true, Version: "3.7"}, api: unit, docker: true, listed: true,
			forgets: true, enable: " --safe",
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			walk(t, l)
		})
	}
}

func walk(t *testing.T, l layout) {
	w := newWay(t, l)
	w.enable()
	w.rotateLeaf()
	last := oldOnly
	if lab.Soaking() { // it takes half of the time, and membership/pki/rollout rotates CAs in every run
		w.rotateCA()
		last = newOnly
	}
	w.checkWriters(last)
	w.checkRecorded(last)
}

func (w *way) enable() {
	t := w.t
	w.mustType(`steward tls init --recipient "$(steward identity new key.txt)"`)
	w.mustType(`steward tls init new-ca --recipient "$(steward identity new new-key.txt)"`)
	w.issueClients()
	plain := w.startWriter(plaintext)
	w.checkPhase("plaintext", plaintext)
	last := w.cluster.Members[2]
	local := last.Exec(t, "etcdctl", "--endpoints", last.Endpoint, "watch", "/nothing")

	r := w.begin("steward tls enable --identity key.txt", " --observe 3s"+w.layout.enable)
	r.awaitText(`plaintext clients of .*` + w.hostAddress() + ` \(1 connection`)
	w.secure = w.startWriter(oldOnly)
	w.checkPhase("mixed", plaintext, oldOnly)
	plain.Await(t, 100)
	plain.Stop()
	r.awaitText(`plaintext clients of .*\(etcdctl, process \d+, 1 connection`)
	local.Kill()
	r.finish(1)
	manual.Shows(t, "tls-enable", r.commands[0].Tail(1<<20))
	w.checkEtcdctl(r.commands[0].Tail(1 << 20))
	w.checkPhase("mutual TLS", oldOnly)
	w.checkMasters()
}

// checkEtcdctl pastes the variables of the last screen, and uses their files from the restored node kit.
func (w *way) checkEtcdctl(screen string) {
	_, exports, _ := strings.Cut(screen, "etcdctl now needs:")
	exports, _, _ = strings.Cut(exports, "\n\n") // an installer's task can follow
	if !strings.Contains(exports, "Cron jobs and scripts that call etcdctl need these too, or they hang") {
		w.t.Errorf("the last screen does not mention jobs: %s", exports)
	}
	w.net.Machines[0].Script(w.t, `cd /root
		steward backup kit --recipient "$(steward identity new kit-key.txt)" \
			--recipient "$(grep -o 'age1[a-z0-9]*' /etc/steward/steward.yaml)"
		steward restore kit --to /root/kit --identity kit-key.txt --yes
		`+strings.ReplaceAll(exports, "=/", "=/root/kit/")+`
		etcdctl --dial-timeout 1m --command-timeout 1m member list`)
}

func (w *way) rotateLeaf() {
	serials, pids := w.serials(), w.etcdProcesses()
	w.begin("steward tls rotate leaf --identity key.txt", "").finish(0)
	for at, serial := range w.serials() {
		if serial == serials[at] {
			w.t.Errorf("%s still serves certificate %s", at, serial)
		}
	}
	if now := w.etcdProcesses(); now != pids {
		w.t.Errorf("etcd has restarted: its processes were %q, and are %q", pids, now)
	}
	w.checkPhase("new leaf certificates", oldOnly)
}

func (w *way) rotateCA() {
	const command = "steward tls rotate ca --ca new-ca --identity new-key.txt"
	r := w.begin(command, " --observe 3s")
	hint := r.awaitRefusal(w.hostAddress())
	w.checkPhase("both CAs trusted", oldOnly, newToOld)
	w.switchWriter(client{"both", "old"})

	r.resume(hint)
	hint = r.awaitRefusal(w.hostAddress())
	w.checkPhase("certificates of the new CA", oldToNew, newOnly)
	w.switchWriter(client{"both", "new"})

	if w.forgets {
		forgotten := w.keepConnecting()
		r.resume(hint)
		hint = r.awaitRefusal("clients cannot connect .*unknown authority")
		forgotten.Kill()
		w.checkPhase("the old CA is back", oldToNew, newOnly)
	}
	r.resume(hint)
	r.finish(2)
	again := w.net.Machines[0].Script(w.t, "cd /root; "+command+" --yes -o json")
	if !strings.Contains(again, `"reached": true`) {
		w.t.Errorf("the same command again: %s", again)
	}
	w.checkPhase("the new CA alone", newOnly)
	w.checkMasters()
}

// checkMasters runs steward's other commands, without flags for TLS.
func (w *way) checkMasters() {
	for _, m := range w.net.Machines {
		for _, command := range []string{"steward tls check", "steward member list"} {
			lab.Eventually(w.t, time.Minute, command+" on "+m.Name,
				func() error { return m.Run(w.t.Context(), strings.Fields(command)...).Err() })
		}
	}
}

func (w *way) etcdProcesses() (all string) {
	for _, m := range w.cluster.Members {
		all += m.Must(w.t, "pgrep", "-x", "etcd")
	}
	return all
}
