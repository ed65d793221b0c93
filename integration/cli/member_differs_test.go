package cli

import (
	"errors"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"etcd-steward/integration/forge"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
)

// TestJourneyCorrupt has a leader with a wrong value. etcd's own check blames another member, or none.
func TestJourneyCorrupt(t *testing.T) {
	lab.System(t)
	t.Parallel()
	for _, version := range lab.Versions() {
		t.Run(version, func(t *testing.T) {
			if version != "3.5" {
				lab.Soak(t)
			}
			t.Parallel()
			repairCorrupt(t, version)
		})
	}
}

func repairCorrupt(t *testing.T, version string) {
	flag := "corrupt-check-time"
	if version < "3.6" {
		flag = "experimental-" + flag
	}
	f := newFleetWithoutStore(t, 3, 3, machines.EtcdOptions{Version: version})
	wrong := f.c.Members[0]
	cli := f.c.Client(t, f.c.Members[1].Endpoint)
	forge.Must(cli.Put(t.Context(), "key", "the-right-value"))
	f.c.WaitHealthy(t)
	f.c.Stop(t, wrong)
	wrong.Must(t, "sed", "-i", "s/the-right-value/the-wrong-value/g", wrong.DataDir+"/member/snap/db")
	f.c.Opts.Settings = map[string]string{flag: "3s"}
	f.c.Configure(t, wrong, f.c.InitialCluster(), "existing")
	f.c.Start(t, wrong)
	f.c.WaitHealthy(t)
	f.run(0, wrong.Machine, "member", "move-leader", wrong.MemberName)
	lab.Eventually(t, time.Minute, "etcd raises the alarm", func() error {
		list, err := cli.AlarmList(t.Context())
		if err == nil && len(list.Alarms) == 0 {
			return errors.New("none is raised")
		}
		return err
	})

	j := f.journey(3)
	screen := j.types(wrong.Machine, "steward health -o wide")
	screen = j.types(wrong.Machine, j.reads(screen, "steward member replace"))
	_, checklist, _ := strings.Cut(screen, "Left for you")
	j.types(wrong.Machine, j.reads(checklist, "steward alarm disarm"))

	got, err := f.c.Client(t, wrong.Endpoint).Put(t.Context(), "key", "later", clientv3.WithPrevKV())
	if err != nil || string(got.PrevKv.Value) != "the-right-value" {
		t.Errorf("the new member had %v, %v", got, err)
	}
	refuseLastCopy(t, f)
}

// refuseLastCopy has two members begin anew, while the third is down with the only data.
func refuseLastCopy(t *testing.T, f *fleet) {
	wiped, last := f.c.Members[:2], f.c.Members[2]
	f.c.WaitHealthy(t)
	for _, m := range f.c.Members {
		f.c.Stop(t, m)
	}
	for _, m := range wiped {
		m.Must(t, "rm", "-r", m.DataDir+"/member")
		f.c.Configure(t, m, f.c.InitialCluster(), "new")
		f.c.Start(t, m)
	}
	f.c.WaitHealthy(t, wiped...)
	screen := f.run(3, last.Machine, "health", "-o", "wide").Stdout
	if !strings.Contains(screen, "steward restore survivor") || strings.Contains(screen, "steward member re") {
		t.Error("health does not advise saving the data")
	}
	replace := []string{"member", "replace", last.PeerURL, "--name", last.MemberName}
	refusal := f.run(4, last.Machine, append(replace, "--yes")...).Stderr
	warning := f.run(0, last.Machine, append(replace, "--dry-run", "--force", "they are not needed")...).Stderr
	for _, text := range []string{refusal, warning} {
		if !strings.Contains(text, last.DataDir+" has writes") {
			t.Error("the directory with the writes is not named")
		}
	}
}
