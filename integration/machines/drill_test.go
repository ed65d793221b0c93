package machines

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"etcd-steward/integration/lab"
)

// TestInstalledDrill checks that, within the hardening of its unit, stewardd recognises a master by its
// address, and runs a drill and keeps a standby where that is allowed.
func TestInstalledDrill(t *testing.T) {
	lab.Soak(t)
	s, _ := newSteward(t, EtcdOptions{Flavour: Kubespray})
	s.WriteFile(t, "/etc/systemd/system/stewardd.service.d/10-kubespray.conf",
		strings.ReplaceAll(s.ReadFile(t, "/usr/local/share/doc/etcd-steward/10-kubespray.conf"), "HOSTNAME",
			s.Name), 0o644, "")
	s.WriteFile(t, "/etc/steward/credentials/age-identity", s.identity.String()+"\n", 0o600, "")
	restart := func(settings string) Result {
		s.configure(fmt.Sprintf("store: /var/lib/steward/store\nencryption: {recipients: [%s]}\n"+
			"clusters: [{name: main, endpoints: [%q], %s}]\n",
			s.identity.Recipient(), s.etcd.Endpoints()[0], settings))
		return s.Run(t.Context(), "sh", "-c", "systemctl daemon-reload; systemctl restart stewardd")
	}
	await := func(text string) {
		lab.Eventually(t, 2*time.Minute, "the log has "+text, func() error {
			if log := s.Journal(t, unit); !strings.Contains(log, text) {
				return fmt.Errorf("it has:\n%s", log)
			}
			return nil
		})
	}
	s.Script(t, "install -d -o steward -g steward -m 700 /var/lib/steward /var/lib/steward/store")
	restart("drill: {schedule: never}")
	await("backup done")
	if restart(`drill: {schedule: "@yearly"}`).Code == 0 {
		t.Fatal("the daemon accepts drills on a master")
	}
	await("this daemon backs up an etcd of this machine")
	restart(`drill: {schedule: "@yearly", allow_identity_on_master: true}`)
	await("drilled")
	await("etcd=3.6.") // the machine's own program
	if r := s.run("backup", "list"); !strings.Contains(r.Stdout, "Last rehearsed by a drill") {
		t.Errorf("%+v\n%s", r, s.Journal(t, unit))
	}

	restart("standby: {dir: /srv/standby, allow_identity_on_master: true}")
	await("ReadWritePaths=")
	restart("standby: {dir: /var/lib/steward/standby, allow_identity_on_master: true}")
	await("standby proven")
	r := s.run("restore", "data-dir", "--data-dir", "/srv/restored", "--single", "--yes", "--standby",
		"--identity", "/etc/steward/credentials/age-identity")
	if r.Code != 0 || !strings.Contains(r.Stdout, "/var/lib/steward/standby/main up to revision") {
		t.Errorf("root restores from the daemon's standby: %+v", r)
	}
}
