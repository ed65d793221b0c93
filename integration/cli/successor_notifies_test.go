package cli

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"etcd-steward/integration/forge"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
)

const notifyFile, pingFile = "/etc/steward/credentials/notify-urls", "/etc/steward/credentials/ping-url"

// TestSuccessorsNotify replaces all three masters, each on another route, and gets a message from each.
func TestSuccessorsNotify(t *testing.T) {
	lab.Soak(t)
	t.Parallel()
	const secret = "s3cr3t-hook"
	d := newDesk(t, 3, machines.EtcdOptions{})
	var received sync.Map
	hook := &httptest.Server{
		Listener: forge.Must(new(net.ListenConfig).Listen(t.Context(), "tcp", d.n.HostIP+":0")),
		Config: &http.Server{Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			text, _ := io.ReadAll(r.Body) // a short one is not the message
			received.Store(r.URL.Path+" "+string(text), true)
		})},
	}
	hook.Start()
	t.Cleanup(hook.Close)
	pingOf := func(m *machines.Member) string { return hook.URL + "/" + secret + "/" + m.Name + "\n" }
	awaitDifference := func(want string) {
		lab.Eventually(t, time.Minute, "health compares the masters", func() error {
			out := d.n.Machines[0].Run(t.Context(), "steward", "health", "-o", "json").Stdout
			if strings.Contains(out, "notify-differs") != (want != "") || !strings.Contains(out, want) {
				return fmt.Errorf("want %q in %s", want, out)
			}
			return nil
		})
	}
	for i, m := range d.c.Members {
		m.WriteFile(t, notifyFile, "generic+"+hook.URL+"/"+secret+"\n", 0o600, "")
		m.WriteFile(t, pingFile, pingOf(m), 0o600, "")
		wantShell(t, m.Machine, 0, "unchanged since", "systemctl restart stewardd steward-kit; steward backup kit")
		if i == 0 {
			awaitDifference("no notifications from m2, m3; no pings from m2, m3")
		}
	}

	m1, m2, m3 := d.c.Members[0], d.c.Members[1], d.c.Members[2]
	d.replaceMachine(m1)
	screens := d.recovers(m1.Machine, d.plain(m1.Machine))
	replaceByHand := func(m *machines.Member) {
		d.replaceMachine(m)
		m.WriteFile(t, cardFile, d.card, 0o600, "")
		wantShell(t, m.Machine, 0, "", fmt.Sprintf("steward setup --from-card %s; echo %s | AWS_ACCESS_KEY_ID=%s "+
			"AWS_SECRET_ACCESS_KEY=%s steward member replace %s --identity /dev/stdin --yes", cardFile, d.identity,
			d.s3.Access, d.s3.Secret, m.MemberName))
	}
	replaceByHand(m2)
	screens += converse(t, m2.Machine, "steward setup --join", append(daemonKeys, "Join code", d.code, "[y/N]", "y")...)
	replaceByHand(m3)
	// As after kubeadm join: a member, and nothing of steward.
	m3.Script(t, "rm -r /etc/steward/* "+defaultState+"; steward setup --from-card "+cardFile)
	screens += d.recovers(m3.Machine, d.plain(m3.Machine))

	for _, m := range d.c.Members {
		wantShell(t, m.Machine, 0, "sent", "stewardd test-notify")
		if _, ok := received.Load("/" + secret + " TEST from stewardd on " + m.Name + ": notifications work"); !ok {
			t.Errorf("no message from %s", m.Name)
		}
		if got := m.ReadFile(t, pingFile); got != pingOf(m) {
			t.Errorf("%s pings %q", m.Name, got)
		}
		wantShell(t, m.Machine, 1, "^$", "grep -rl "+secret+" "+defaultState+" /var/lib/steward")
	}
	awaitDifference("")
	inStore, _ := exec.Command("grep", "-rl", secret, d.s3.Dir).Output() // it fails if it finds none
	screens += m1.Must(t, "steward", "setup", "--card")
	if len(inStore) > 0 || strings.Contains(screens, secret) || strings.Contains(screens, "NO NOTIFICATIONS") {
		t.Errorf("a URL is disclosed, or called missing: %s\n%s", inStore, screens)
	}
}

// TestSetupCAKeys sets two masters up by script, in each way that decides about the CA keys.
func TestSetupCAKeys(t *testing.T) {
	lab.System(t)
	t.Parallel()
	f := newFleetWithoutStore(t, 2, 2, machines.EtcdOptions{})
	s3, m1, m2 := lab.StartS3(t, lab.S3Options{Host: f.n.HostIP}), f.c.Members[0], f.c.Members[1]
	for _, m := range f.c.Members {
		placeCAKey(f, m)
		m.Install(t, s3.CA.File, "/root/ca.pem")
	}
	const encrypted = "--new-identity /root/id "
	const forget = "sed -i 's,ca_keys: true,paths: [/etc/hosts],' /etc/steward/steward.yaml; "
	wantChoice := func(m *machines.Member, want string) {
		t.Helper()
		wantShell(t, m.Machine, 0, "^ *"+want+"\n?$", "grep ca_keys /etc/steward/steward.yaml || :")
		kit := m.Script(t, "steward backup kit --optional")
		if has := kit != "" && !strings.Contains(kit, "kit.ca_keys is not set"); has != (want == "ca_keys: true") {
			t.Errorf("%s with %q: %s", m.Name, want, kit)
		}
	}
	for i, c := range []struct{ flags, want string }{
		{"--no-encryption", ""}, {encrypted + "--ca-keys=false", "ca_keys: false"}, {encrypted, "ca_keys: true"},
	} {
		setup := fmt.Sprintf("AWS_ACCESS_KEY_ID=%s AWS_SECRET_ACCESS_KEY=%s steward setup --yes --store s3://%s/%d "+
			"--s3-endpoint %s --s3-ca-file /root/ca.pem ", s3.Access, s3.Secret, s3.Bucket, i, s3.Endpoint)
		undo := "steward setup --undo --yes; rm -rf /var/lib/steward/*; "
		code := printedJoinCode.FindStringSubmatch(wantShell(t, m1.Machine, 0, "", undo+setup+c.flags))[2]
		join := "echo " + code + " | " + setup + "--join --code-file -"
		wantChoice(m1, c.want)
		if i == 0 { // no kit can bring them back
			m1.WriteFile(t, notifyFile, "generic+http://127.0.0.1:1/\n", 0o600, "")
			m1.WriteFile(t, pingFile, "http://127.0.0.1:1/\n", 0o600, "")
			m1.Systemctl(t, "restart", "stewardd")
			lab.Eventually(t, time.Minute, "m1 publishes that", func() error {
				return exec.Command("grep", "-rq", `"pings": true`, s3.Dir).Run()
			})
			wantShell(t, m2.Machine, 0, "NO NOTIFICATIONS and NO PINGS.*\n.*/notify-urls.*\n.*/ping-url", join)
		} else {
			wantShell(t, m2.Machine, 0, "", undo+join)
		}
		wantChoice(m2, c.want)
		if c.want != "ca_keys: true" {
			continue
		}
		// Existing installations: a master that joins again, a repeated setup, and a successor.
		wantShell(t, m2.Machine, 0, "", forget+join)
		wantChoice(m2, "")
		wantShell(t, m1.Machine, 0, "", forget+"steward setup --yes")
		wantChoice(m1, "")
		wantShell(t, m1.Machine, 0, "", undo+setup+encrypted+"--new-code")
		wantChoice(m1, "")
	}
	key := strings.Split(f.c.CA.KeyPEM(t), "\n")[1]
	if found, _ := exec.Command("grep", "-rlF", "-e", key, s3.Dir).Output(); len(found) > 0 { // it fails if it finds none
		t.Errorf("the CA's key is in %s", found)
	}
}
