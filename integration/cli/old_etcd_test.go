package cli

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
)

// TestMachinesOldEtcd takes the etcds that people run through a backup, a drill, a restore, a new member, the
// loss of the quorum in a power failure, and `tls enable`.
func TestMachinesOldEtcd(t *testing.T) {
	lab.System(t)
	t.Parallel()
	settings := map[string]string{"bcrypt-cost": "4", "snapshot-count": "10"}
	for name, o := range map[string]machines.EtcdOptions{
		"debian":   {Flavour: machines.Debian},
		"early":    {Version: lab.Early},
		"password": {Version: "3.5", Password: true},
	} {
		t.Run(name, func(t *testing.T) {
			if o.Flavour != machines.Debian {
				lab.Soak(t)
			}
			t.Parallel()
			o.PlainHTTP, o.Settings = true, settings
			e := oldEtcd{fleet: newFleet(t, 2, 1, o)}
			for _, m := range e.n.Machines {
				m.WriteFile(t, survivorIdentity, e.identity.String()+"\n", 0o600, "")
			}
			if o.Password {
				e.login = []string{"--user", "root", "--password-file", machines.PasswordFile}
			}
			e.backUpAndRestore()
			e.survivePowerFailure(e.grow())
			e.enableTLS()
		})
	}
}

type oldEtcd struct {
	*fleet
	login []string
}

func (e oldEtcd) words(command string) []string {
	return slices.Concat(strings.Fields(command), e.login)
}

func (e oldEtcd) putKeys(from, to int) {
	cli := e.c.Client(e.t)
	for i := from; i < to; i++ {
		if _, err := cli.Put(e.t.Context(), fmt.Sprint("kept/", i), "good"); err != nil {
			e.t.Fatal(err)
		}
	}
}

func (e oldEtcd) wantKeys(n int, above int64) {
	e.t.Helper()
	e.c.WaitHealthy(e.t)
	got, err := e.c.Client(e.t).Get(e.t.Context(), "kept/", clientv3.WithPrefix())
	if err != nil || len(got.Kvs) != n || got.Header.Revision <= above {
		e.t.Fatalf("got %v, %v; want %d keys above revision %d", got, err, n, above)
	}
}

func (e oldEtcd) backUpAndRestore() {
	m := e.n.Machines[0]
	e.putKeys(0, 5)
	e.run(0, m, e.words("backup create")...)
	findAdvice(e.t, e.run(0, m, "drill", "--identity", survivorIdentity), "etcd "+e.c.Opts.Version+`\S* started`)
	e.putKeys(5, 6)
	e.run(0, m, e.words("restore plan --yes --identity "+survivorIdentity)...)
	m.Systemctl(e.t, "restart", "etcd") // old versions must not forget the bump
	e.wantKeys(5, 1_000_000_000)
}

func (e oldEtcd) grow() *machines.Member {
	first, second := e.c.Members[0], e.prepare("m2")
	op, id := e.begin(first.Machine, e.words("member add "+second.MemberName+" "+second.PeerURL)...)
	e.run(0, second.Machine, e.words("member join --yes "+id)...)
	e.end(op)
	e.c.Members = append(e.c.Members, second)
	e.want(e.c.Client(e.t), first.MemberName, second.MemberName)
	r := e.run(3, first.Machine, e.words("health --timeout 1m")...)
	findAdvice(e.t, r, "2 voters, 2 up")
	if strings.Contains(r.Stdout, "[divergence]") || strings.Contains(r.Stdout, "[auth-refused]") {
		e.t.Error("health has a false finding")
	}
	return second
}

// survivePowerFailure loses the first machine. The disk of the other one drops 35 writes to its database.
func (e oldEtcd) survivePowerFailure(m *machines.Member) {
	lost, db := e.c.Members[0], m.DataDir+"/member/snap/db"
	m.Script(e.t, "systemctl stop etcd; cp "+db+" /root/db; systemctl start etcd")
	e.c.WaitHealthy(e.t)
	e.putKeys(5, 40)
	lost.PowerCut(e.t)
	e.killUnit(m)
	m.Script(e.t, "cp /root/db "+db+"; if systemctl start etcd; then exit 1; fi; systemctl stop etcd")
	findAdvice(e.t, e.run(3, m.Machine, "doctor"), "steward restore survivor")
	e.run(0, m.Machine, e.words("restore survivor --single --yes --use survivor --gone "+lost.MemberName+
		" --identity "+survivorIdentity)...)
	e.c.Members = e.c.Members[1:]
	e.wantKeys(40, 2_000_000_000)
}

// enableTLS is refused by the old versions. Otherwise etcdctl works with the variables that it prints.
func (e oldEtcd) enableTLS() {
	m := e.c.Members[0].Machine
	e.run(0, m, "tls", "init", "--recipient", e.identity.Recipient().String())
	enable := e.words("tls enable --yes --observe 1s --force restored --identity " + survivorIdentity)
	if !e.c.Opts.Password {
		findAdvice(e.t, e.run(4, m, enable...), "cannot serve plaintext and TLS on one port")
		return
	}
	_, exports, _ := strings.Cut(e.run(0, m, append(enable, "--ignore-client", e.n.HostIP)...).Stdout, "etcdctl now needs:")
	m.Install(e.t, lab.Tool(e.t, "etcdctl"), "/usr/local/bin/etcdctl")
	m.Script(e.t, exports+"etcdctl --dial-timeout 1m --user root:"+lab.RootPassword+" get kept/0 | grep good")
}
