package cli

import (
	"net/http"
	"regexp"
	"strings"
	"testing"

	"etcd-steward/integration/forge"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
)

// TestRecoverOverruled restores a single member although etcd refuses a flag. The plan says why within
// seconds. The restored data belongs to etcd's user, whoever had the old.
func TestRecoverOverruled(t *testing.T) {
	lab.System(t)
	t.Parallel()
	d := newBareDesk(t, 1, machines.EtcdOptions{Flavour: machines.DropIn})
	m, flag := d.c.Members[0], breakageNamed("removed flag")
	d.breakMembers(flag, d.c.Members)
	wantShell(t, m.Machine, 4, "(?s)enable-v2.*type this command again\n$", "steward recover --yes 2>&1")
	code, screen := d.outcome(d.begins(m.Machine, "timeout 240 steward recover --yes --use m1"))
	file := regexp.MustCompile(`step "start-m1".*enable-v2\), in\s+(\S+)`).FindStringSubmatch(screen)
	if code != 1 || file == nil {
		t.Fatalf("exit code %d, want 1 and the file with the flag", code)
	}
	m.Must(t, "sed", "-i", "s/--enable-v2=true//", file[1])
	d.recovers(m.Machine, "steward recover")
	d.wantWhole(m)

	d.c.Stop(t, m)
	m.Script(t, "chown -R root: "+m.DataDir)
	d.recovers(m.Machine, "steward recover --from-file "+m.DataDir+".bak-*")
	d.wantWhole(m)
}

// TestRecoverPassword has authentication, and one wiped member. The other two only want a password.
func TestRecoverPassword(t *testing.T) {
	lab.Soak(t)
	t.Parallel()
	d := newBareDesk(t, 3, machines.EtcdOptions{PlainHTTP: true, Password: true})
	m3 := d.c.Members[2]
	d.loseData(m3)
	d.c.WaitHealthy(t, d.c.Members[:2]...)
	wantShell(t, m3.Machine, 4, "(?s)--password-file.*wants a user and a password", "steward recover --yes")
	wantShell(t, m3.Machine, 4, "wrong password", "ETCDCTL_USER=root:wrong steward recover --yes")
	d.recovers(m3.Machine, "steward recover")
	d.wantWhole(d.c.Members...)
	d.loseData(m3)
	d.recovers(d.laptop, d.overSSH())
	d.wantWhole(d.c.Members...)
}

// TestRecoverV2Content upgrades a member to etcd 3.6, which refuses the keys of the v2 API.
func TestRecoverV2Content(t *testing.T) {
	lab.Soak(t)
	t.Parallel()
	settings := map[string]string{"enable-v2": "true", "snapshot-count": "1"}
	d := newBareDesk(t, 1, machines.EtcdOptions{Version: "3.5", PlainHTTP: true, Settings: settings})
	m := d.c.Members[0]
	request := forge.Must(http.NewRequest(http.MethodPut, m.Endpoint+"/v2/keys/leader?value=m1", nil))
	forge.Must(0, forge.Must((&http.Transport{}).RoundTrip(request)).Body.Close())
	d.write(m)
	install := func(version string) func(*desk, *machines.Member) {
		return func(*desk, *machines.Member) {
			m.Must(t, "rm", "/usr/local/bin/etcd")
			m.Install(t, lab.Tool(t, "etcd-"+version), "/usr/local/bin/etcd")
		}
	}
	d.breakMembers(breakage{prepare: install("3.6")}, d.c.Members)
	code, screen := d.outcome(d.begins(m.Machine, "steward recover --yes"))
	if code != 4 || !strings.Contains(screen, "start the previous version") {
		t.Errorf("exit code %d, want 4 and the way back", code)
	}
	install("3.5")(d, m)
	d.recovers(m.Machine, "steward recover")
	d.wantWhole(m)
}

// TestRecoverBesideV2Keys has a master without data, whose etcd 3.6 would end at the leader's keys of the v2
// API. Nobody is asked for a rejoin that costs a voter.
func TestRecoverBesideV2Keys(t *testing.T) {
	lab.Soak(t)
	t.Parallel()
	settings := map[string]string{"enable-v2": "true"}
	d := newBareDesk(t, 3, machines.EtcdOptions{Version: "3.5", PlainHTTP: true, Settings: settings})
	m1, m3 := d.c.Members[0], d.c.Members[2]
	request := forge.Must(http.NewRequest(http.MethodPut, m1.Endpoint+"/v2/keys/leader?value=m1", nil))
	forge.Must(0, forge.Must((&http.Transport{}).RoundTrip(request)).Body.Close())
	d.loseData(m3)
	d.c.Opts.Settings = nil
	d.c.Configure(t, m3, d.c.InitialCluster(), "existing")
	m3.Must(t, "rm", "/usr/local/bin/etcd")
	m3.Install(t, lab.Tool(t, "etcd-3.6"), "/usr/local/bin/etcd")
	for _, command := range []string{"steward recover", "steward recover --yes"} {
		s := d.begins(m3.Machine, command)
		code, screen := d.outcome(s)
		if code != 4 || len(s.asked) > 0 || !strings.Contains(screen, "keys of the v2 API") {
			t.Errorf("%s: exit code %d after the questions %q", command, code, s.asked)
		}
	}
	d.want(d.c.Client(t, m1.Endpoint), "etcd1", "etcd2", "etcd3")
}
