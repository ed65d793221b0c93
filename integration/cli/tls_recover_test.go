package cli

import (
	"context"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
	"etcd-steward/integration/manual"
)

// TestMachinesExpired recovers from expired leaves and an expired CA, each with and without a quorum, by
// typing the hints. `make soak` runs every case with every version, as units and as static pods.
func TestMachinesExpired(t *testing.T) {
	lab.System(t)
	t.Parallel()
	t.Run("units", func(t *testing.T) {
		lab.Soak(t)
		t.Parallel()
		x := newExpiry(t, machines.Kubespray, "3.5")
		x.startDaemon()
		x.leavesWithQuorum()
		x.awaitDaemon()
		x.newerBundleAlone()
		x.externalCA()
		x.caWithoutQuorum("3.6")
		x.awaitDaemon()
		x.stoppedMember()
	})
	t.Run("pods", func(t *testing.T) {
		t.Parallel()
		x := newExpiry(t, machines.StaticPod, "3.7")
		x.leavesWithoutQuorum()
		x.caWithQuorum(x.Members[1])
	})
	if !lab.Soaking() {
		return
	}
	for _, version := range []string{"3.5", "3.6", "3.7"} {
		t.Run("alone "+version,
			func(t *testing.T) { newExpiry(t, machines.DropIn, version).caWithOneAlone() })
	}
	for _, flavour := range []machines.Flavour{machines.DropIn, machines.StaticPod} {
		for _, version := range []string{"3.5", "3.6", "3.7"} {
			t.Run(string(flavour)+" "+version, func(t *testing.T) {
				x := newExpiry(t, flavour, version)
				x.leavesWithQuorum()
				x.leavesWithoutQuorum()
				x.caWithoutQuorum(version)
				x.caWithQuorum(x.Members[0])
				if flavour == machines.DropIn {
					x.lostKey()
				}
			})
		}
	}
}

func (x *expiryRig) leavesWithQuorum() {
	before := x.processes()
	w := machines.Write(x.t, x.ClientConfig(x.t), machines.WriterOptions{
		Pause: 50 * time.Millisecond, Write: lab.Busy(30 * time.Second),
	})
	x.expireLeaves()
	x.typeOn(x.Members[1], "steward tls recover --ca /ca --dry-run", 0, x.Members[1].Files.Peer.Cert,
		`is for "CN=`)
	x.followHints("steward tls recover --ca /ca", "")
	x.wantProcesses(before)
	w.Finish(x.t, x.Client(x.t)).Check(x.t, lab.Busy(30*time.Second))
	x.typeOn(x.Members[0], "steward tls recover -o json", 0, `"quorum": true`, `"changes": []`)
}

func (x *expiryRig) leavesWithoutQuorum() {
	x.restartAll(x.expireLeaves)
	before := x.processes()
	screens := x.followHints(x.signOffline(), "No quorum is reachable yet")
	manual.Shows(x.t, "tls-recover-first", screens[0])
	manual.Shows(x.t, "tls-recover-last", screens[2])
	x.wantProcesses(before)
}

func (x *expiryRig) caWithoutQuorum(version string) {
	x.restartAll(func() {
		x.expireLeaves()
		x.Certify(x.t, x.Members[2]) // its leaves outlive the CA
		x.expireCAAt(time.Now().Add(-time.Minute))
		for _, m := range x.Members {
			if version != x.Opts.Version {
				m.Install(x.t, lab.Tool(x.t, "etcd-"+version), "/usr/local/bin/etcd")
			}
		}
	})
	// This is also the state after a kill between the swap and the restart.
	before := x.processes()
	command := x.signOffline() + " --allow-new-names"
	x.typeOn(x.Members[0], command+" --no-restart", 3, "still runs with the expired CA",
		"hint: on "+x.Members[1].IP+": "+command+" --no-restart\n")
	x.wantProcesses(before)
	x.followHints(command, "No quorum is reachable yet")
}

// caWithQuorum lets the CA expire below a running cluster. With static pods, one machine has an API server.
func (x *expiryRig) caWithQuorum(api *machines.Member) {
	t, pods := x.t, x.Opts.Flavour == machines.StaticPod
	for _, m := range x.Members { // the API server needs a key in SEC 1
		x.Certify(t, m)
	}
	external := pods && x.Opts.Version == "3.6" // the API server also uses another member
	end, held := x.startBeforeExpiry(18 * time.Second)
	write := func() error {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		_, err := held.Put(ctx, "held", "x")
		return err
	}
	if pods {
		x.RunAPIServer(t, api)
		// Without its etcd, an API server uses up the whole grace period.
		edit := "s/^spec:/&\\n  terminationGracePeriodSeconds: 1/"
		if external {
			edit += "; s#--etcd-servers=#&" + x.Members[2].Endpoint + ",#"
		}
		api.Must(t, "sed", "-i", edit, "/etc/kubernetes/manifests/kube-apiserver.yaml")
	}
	time.Sleep(time.Until(end) + time.Second)
	lab.Eventually(t, time.Minute, "a write on an old connection", write)
	for _, m := range x.Members { // where kubeadm keeps the key
		m.Must(t, "cp", "/ca/ca.key", strings.TrimSuffix(m.Files.CA, ".crt")+".key")
	}
	before := api.Run(t.Context(), "pidof", "kube-apiserver").Stdout
	x.expireLeaves()
	out := x.followHints("steward tls recover", "restarting etcd")
	if external {
		x.advised(out[0], "here again later, to restart kube-apiserver")
		x.typeOn(api, "steward tls recover", 0, "restarting kube-apiserver")
	}
	if pods {
		if x.WaitAPIServer(t, api); api.Must(t, "pidof", "kube-apiserver") == before {
			t.Error("the API server was not restarted")
		}
	}
}

// caWithOneAlone restarts a member after the CA has expired. The quorum then needs both of the others.
func (x *expiryRig) caWithOneAlone() {
	m := x.Members
	end, _ := x.startBeforeExpiry(18 * time.Second)
	time.Sleep(time.Until(end) + time.Second)
	x.Stop(x.t, m[2])
	x.startAll()
	out := x.typeOn(m[0], "steward tls recover --ca /ca", 4, "is down or alone")
	x.typeOn(m[0], "steward tls recover --ca /ca --allow-outage --dry-run", 0, "can cost the quorum")
	out = x.typeOn(m[2], x.advised(out, "begin on "+m[2].IP+": "), 3)
	x.typeOn(m[0], x.advised(out, "hint: on "+m[0].IP+": "), 3, "the cluster has a quorum")
}

// newerBundleAlone wants no restart for a valid CA, although its file is new and etcd rejects this machine.
func (x *expiryRig) newerBundleAlone() {
	m := x.Members[1]
	key := x.hostFile(m.Root + m.Files.Client.Key)
	x.overwrite(m, m.Files.Client.Key, "")
	m.Must(x.t, "touch", m.Files.CA)
	if strings.Contains(x.typeOn(m, "steward tls recover --dry-run", 0), "The CA has expired") {
		x.t.Error("a valid CA counts as expired")
	}
	x.overwrite(m, m.Files.Client.Key, key)
}

// lostKey follows docs/operate/tls-trouble.md. The test's own clients cannot connect afterwards.
func (x *expiryRig) lostKey() {
	x.typeOn(x.Members[0], "steward tls init /new --no-encryption", 0)
	x.restartAll(func() {
		for _, m := range x.Members {
			x.check(os.CopyFS(m.Root+"/root/etcd-ca", os.DirFS(x.Members[0].Root+"/new")))
			m.Script(x.t, "for f in /etc/etcd/pki/*.crt; do mv $f $f.lost; done")
			x.typeOn(m, "steward tls issue --ca etcd-ca", 0)
		}
	})
	x.typeOn(x.Members[0], "steward tls recover", 0, "the cluster has a quorum")
}

func (x *expiryRig) stoppedMember() {
	m := x.Members[2]
	x.Stop(x.t, m)
	old := x.CA.IssueFor(x.t, m.Name, time.Now().Add(-time.Minute), m.IP)
	x.overwrite(m, m.Files.Peer.Cert, x.hostFile(old.Cert))
	out := x.typeOn(m, "steward tls recover --ca /ca", 4, "its key does not match")
	out = x.typeOn(m, "steward tls recover --ca /ca "+x.advised(out, ", add "), 3, "etcd is not running")
	x.typeOn(m, x.advised(out, "hint: "), 0, "All members are recovered")
}

// externalCA installs what openssl has signed, and what `tls issue --out` has written.
func (x *expiryRig) externalCA() {
	m, before := x.Members[0], x.processes()
	out := x.typeOn(m, "steward tls csr requests --host more.test", 0, "kept.test", "more.test")
	for _, name := range []string{"/root/requests/m1-server", "/root/requests/m1-admin"} {
		x.check(exec.Command("openssl", "x509", "-req", "-in", m.Root+name+".csr", "-copy_extensions", "copy",
			"-CA", x.CA.File, "-CAkey", m.Root+"/ca/ca.key", "-set_serial", "77", "-days", "90",
			"-outform", "der", "-out", m.Root+name+".cer").Run())
	}
	x.typeOn(m, x.advised(out, "then here: "), 0, m.Files.Server.Cert, m.Files.Client.Cert,
		"handshake: "+m.Endpoint, "handshake: "+m.PeerURL)
	x.typeOn(m, "steward tls install requests -o json", 0, `"changes": []`)
	x.typeOn(m, "steward tls issue --all --ca /ca --out certs", 0)
	out = x.typeOn(m, "steward tls install certs", 4, "common name")
	x.typeOn(m, "steward tls install certs "+x.advised(out, ", add "), 0, m.Files.Server.Cert)
	x.awaitDaemon()
	x.proveRecovered()
	x.wantProcesses(before)

	x.typeOn(m, "steward tls issue --ca /ca --role admin", 0)
	x.awaitDaemon()

	// Other callers of the swap rely on the path unit.
	m.WriteFile(x.t, "/etc/systemd/system/stewardd-credentials.path.d/test.conf",
		"[Path]\nPathChanged="+m.Files.Client.Cert+"\n", 0o644, "")
	m.WriteFile(x.t, "/etc/systemd/system/stewardd-credentials.service.d/test.conf",
		"[Service]\nExecStart=/bin/touch /run/fired\n", 0o644, "")
	m.Script(x.t, "systemctl daemon-reload; systemctl restart stewardd-credentials.path")
	x.typeOn(m, "steward tls issue --ca /ca --role admin", 0)
	lab.Eventually(x.t, time.Minute, "the path unit fires", func() error {
		return m.Run(x.t.Context(), "test", "-e", "/run/fired").Err()
	})
	m.Script(x.t, "rm -r /etc/systemd/system/stewardd-credentials.*.d; systemctl daemon-reload")
}

func (x *expiryRig) startDaemon() {
	m := x.Members[0]
	m.InstallSteward(x.t)
	m.Script(x.t, "install -d -o steward -g steward -m 0700 /var/lib/steward /var/lib/steward/store")
	m.WriteFile(x.t, "/etc/systemd/system/stewardd.service.d/10-kubespray.conf",
		strings.ReplaceAll(x.hostFile(lab.Path("systemd/10-kubespray.conf")), "HOSTNAME", m.Name),
		0o644, "")
	m.WriteFile(x.t, "/etc/steward/steward.yaml", `store: file:///var/lib/steward/store
encryption: {none: true}
clusters: [{name: main, snapshot: {schedule: "@daily"}}]
`, 0o640, "")
	m.Script(x.t,
		"chgrp steward /etc/steward/steward.yaml; systemctl daemon-reload; systemctl start stewardd")
}

// awaitDaemon waits until stewardd runs with copies of the present files.
func (x *expiryRig) awaitDaemon() {
	m := x.Members[0]
	lab.Eventually(x.t, time.Minute, "stewardd has the new files", func() error {
		return m.Run(x.t.Context(), "sh", "-ec",
			"cd /proc/$(pidof stewardd)/root/run/credentials/stewardd.service"+
				"; cmp etcd-ca "+m.Files.CA+"; cmp etcd-key "+m.Files.Client.Key).Err()
	})
}
