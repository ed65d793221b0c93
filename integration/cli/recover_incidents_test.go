package cli

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"etcd-steward/integration/forge"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
)

// incidents are the events of package lives that leave something to repair, on machines. Each makes one
// master the odd one, and returns a key that only its history has, if there is one.
var incidents = []struct {
	name   string
	happen func(d *desk, random *rand.Rand, odd *machines.Member) (stray string)
}{
	{"random fates", (*desk).harmEach},
	{"diverged", (*desk).diverge},
	{"diverged leader, alarm", (*desk).corruptLeader},
	{"one wiped, started as new", (*desk).wipeOne},
	{"two wiped, started as new", (*desk).wipeMost},
	{"forced beside its cluster", (*desk).force},
	{"returned after a restore", (*desk).missRestore},
	{"removed by etcdctl", (*desk).removeByHand},
	{"restored on each master", (*desk).restoreEach},
	{"cut off while the others are lost", (*desk).lagAndLose},
}

func (d *desk) othersThan(odd *machines.Member) []*machines.Member {
	return slices.DeleteFunc(slices.Clone(d.c.Members), func(m *machines.Member) bool { return m == odd })
}

// trust makes the person choose some members' history, if they are asked.
func (d *desk) trust(members ...*machines.Member) {
	for _, m := range members {
		d.right = append(d.right, m.MemberName)
	}
}

func (d *desk) memberID(m *machines.Member) uint64 {
	return forge.Must(d.c.Client(d.t, m.Endpoint).Status(d.t.Context(), m.Endpoint)).Header.MemberId
}

// putStray writes a key that the right history lacks.
func (d *desk) putStray(through *machines.Member) string {
	key := fmt.Sprint("/stray/", d.written, "/key")
	forge.Must(d.c.Client(d.t, through.Endpoint).Put(d.t.Context(), key, "x"))
	return key
}

func (d *desk) diverge(_ *rand.Rand, odd *machines.Member) string {
	const wrong = "the-wrong-value"
	others := d.othersThan(odd)
	d.trust(others...)
	d.c.Stop(d.t, odd)
	odd.Must(d.t, "sed", "-i", "s/"+writtenValue+"/"+wrong+"/g", odd.DataDir+"/member/snap/db")
	d.c.Start(d.t, odd)
	d.c.WaitHealthy(d.t)
	d.write(others[0])
	return wrong
}

func (d *desk) corruptLeader(random *rand.Rand, odd *machines.Member) string {
	stray := d.diverge(random, odd)
	cli := d.c.Client(d.t, d.c.Leader(d.t).Endpoint)
	forge.Must(cli.MoveLeader(d.t.Context(), d.memberID(odd)))
	forge.Must(pb.NewMaintenanceClient(cli.ActiveConnection()).Alarm(d.t.Context(), &pb.AlarmRequest{
		Action: pb.AlarmRequest_ACTIVATE, Alarm: pb.AlarmType_CORRUPT,
		MemberID: d.memberID(d.c.Members[random.IntN(len(d.c.Members))]),
	}))
	return stray
}

func (d *desk) startAsNew(m *machines.Member) {
	d.c.Configure(d.t, m, d.c.InitialCluster(), "new")
	d.c.Start(d.t, m)
}

func (d *desk) wipeOne(_ *rand.Rand, odd *machines.Member) string {
	others := d.othersThan(odd)
	d.trust(others...) // after a restore it gets another cluster ID, and runs on a disk that cannot be read
	d.loseData(odd)
	d.startAsNew(odd)
	d.c.WaitHealthy(d.t, others...)
	d.write(others[0])
	return ""
}

// wipeMost leaves the last writes only on the disk of a master that is down.
func (d *desk) wipeMost(_ *rand.Rand, odd *machines.Member) string {
	others := d.othersThan(odd)
	d.trust(odd)
	for _, m := range d.c.Members {
		m.Systemctl(d.t, "stop", "stewardd")
	}
	d.write(odd)
	d.c.Stop(d.t, odd)
	for _, m := range others {
		d.loseData(m)
	}
	for _, m := range others {
		d.startAsNew(m)
		m.Systemctl(d.t, "start", "stewardd")
	}
	d.c.WaitHealthy(d.t, others...)
	d.putStray(others[0])
	return ""
}

// force has both clusters take writes. The flag is gone again, as etcd's manual demands.
func (d *desk) force(_ *rand.Rand, odd *machines.Member) string {
	others := d.othersThan(odd)
	d.trust(others...)
	odd.Blackhole(d.t, ":2380")
	d.c.Stop(d.t, odd)
	odd.Script(d.t, "systemctl set-environment ETCD_FORCE_NEW_CLUSTER=true")
	d.c.Start(d.t, odd)
	d.c.WaitHealthy(d.t, odd)
	odd.Script(d.t, "systemctl unset-environment ETCD_FORCE_NEW_CLUSTER; systemctl restart etcd")
	d.c.WaitHealthy(d.t)
	stray := d.putStray(odd)
	d.write(others[0])
	d.c.Stop(d.t, odd) // it would tell the others that they were removed
	odd.Heal(d.t)
	return stray
}

// missRestore goes back past a key while a master is off.
func (d *desk) missRestore(_ *rand.Rand, odd *machines.Member) string {
	others := d.othersThan(odd)
	d.trust(others...)
	before := d.awaitStored(others[0])
	stray := d.putStray(odd)
	d.powerOff(odd)
	d.recovers(d.laptop, fmt.Sprint(d.overSSH(), " --gone ", odd.MemberName, " --to-revision ", before))
	d.write(others[0])
	d.powerOn(odd)
	return stray
}

func (d *desk) removeByHand(_ *rand.Rand, odd *machines.Member) string {
	others, id := d.othersThan(odd), d.memberID(odd)
	cli := d.c.Client(d.t, others[0].Endpoint)
	lab.Eventually(d.t, time.Minute, "etcd removes "+odd.Name, func() error {
		_, err := cli.MemberRemove(d.t.Context(), id)
		return err
	})
	d.c.WaitHealthy(d.t, others...)
	d.write(others[0])
	return ""
}

// lagAndLose leaves the last writes only in the store, while a member that lacks them still runs.
func (d *desk) lagAndLose(_ *rand.Rand, odd *machines.Member) string {
	others := d.othersThan(odd)
	odd.Blackhole(d.t, ":2380")
	d.c.WaitHealthy(d.t, others...)
	d.write(others[0])
	d.awaitStored(others[0])
	for _, m := range others {
		d.loseData(m)
	}
	odd.Heal(d.t)
	return ""
}

// harmEach gives each master its own fate. Where a disk stays whole, the last writes are not in the store.
func (d *desk) harmEach(random *rand.Rand, _ *machines.Member) string {
	harms := []struct {
		name    string
		isWhole bool
		do      func(*machines.Member)
	}{
		{"spared", true, func(*machines.Member) {}},
		{"stopped", true, func(m *machines.Member) { d.c.Stop(d.t, m) }},
		{"wiped", false, d.loseData},
		{"replaced", false, d.replaceMachine},
		{"damaged", false, func(m *machines.Member) {
			d.c.Stop(d.t, m)
			m.Must(d.t, "dd", "if=/dev/zero", "of="+m.DataDir+"/member/snap/db", "bs=4096", "count=2", "conv=notrunc")
		}},
	}
	drawn := []int{1 + random.IntN(len(harms)-1), random.IntN(len(harms)), random.IntN(len(harms))}
	random.Shuffle(len(drawn), func(i, j int) { drawn[i], drawn[j] = drawn[j], drawn[i] })
	for i, h := range drawn {
		if harms[h].isWhole {
			d.write(d.c.Members[i])
		}
	}
	d.c.WaitHealthy(d.t)
	for i, h := range drawn {
		harms[h].do(d.c.Members[i])
		d.t.Logf("%s is %s", d.c.Members[i].Name, harms[h].name)
	}
	return ""
}
