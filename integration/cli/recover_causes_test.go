package cli

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
	"etcd-steward/integration/manual"
)

// A layout is a cluster on which breakages are played.
type layout struct {
	flavour machines.Flavour
	members int
}

// newBareDesk has etcd with TLS and without a store, and a laptop.
func newBareDesk(t *testing.T, masters int, o machines.EtcdOptions) *desk {
	f := newFleetWithoutStore(t, masters+1, masters, o)
	d := &desk{fleet: f, laptop: f.n.Machines[masters]}
	f.n = firstOf(f.n, masters)
	for _, m := range f.n.Machines {
		m.AllowSSH(t, d.laptop)
	}
	d.write(d.c.Members[0])
	return d
}

func breakageNamed(name string) breakage {
	return breakages[slices.IndexFunc(breakages, func(b breakage) bool { return b.name == name })]
}

// TestRecoverCauses plays a few breakages. TestRecoverEveryCause has all, and package diagnosis plays them
// against the choice.
func TestRecoverCauses(t *testing.T) {
	lab.System(t)
	t.Parallel()
	d := newBareDesk(t, 3, machines.EtcdOptions{Flavour: machines.DropIn})
	manual.Shows(t, "recover-cause", d.playBreakage(breakageNamed("removed flag"), d.c.Members[2:]))
	d.playBreakage(breakageNamed("key missing"), d.c.Members)
	d.playBreakage(breakageNamed("data owner"), d.c.Members[2:])
}

// TestRecoverEveryCause plays each breakage once, in a layout that the seed chooses.
func TestRecoverEveryCause(t *testing.T) {
	lab.Soak(t)
	random := rand.New(rand.NewPCG(lab.Seed(t), 0))
	layouts := []layout{
		{machines.DropIn, 1}, {machines.DropIn, 3}, {machines.StaticPod, 1}, {machines.StaticPod, 3},
	}
	drawn := map[layout][]breakage{}
	onAll := map[string]bool{}
	for _, b := range breakages {
		fitting := slices.DeleteFunc(slices.Clone(layouts), func(l layout) bool {
			return (b.unitsOnly && l.flavour == machines.StaticPod) || (b.needsPeers && l.members == 1)
		})
		l := fitting[random.IntN(len(fitting))]
		drawn[l] = append(drawn[l], b)
		onAll[b.name] = random.IntN(2) == 0 || b.needsAll
	}
	for _, l := range layouts {
		t.Run(fmt.Sprint(l.members, " ", l.flavour), func(t *testing.T) {
			d := newBareDesk(t, l.members, machines.EtcdOptions{Flavour: l.flavour})
			for _, b := range drawn[l] {
				victims := d.c.Members[l.members-1:]
				if onAll[b.name] {
					victims = d.c.Members
				}
				t.Run(b.name, func(t *testing.T) {
					defer func(outer *testing.T) { d.t = outer }(d.t)
					d.t = t
					d.playBreakage(b, victims)
				})
			}
		})
	}
}

// runOn runs a script of a breakage.
func (d *desk) runOn(m *machines.Member, script string) {
	f := m.Files
	m.Script(d.t, fmt.Sprintf(`DATA=%s KEY=%s CERT=%s SERVER_KEY=%s SERVER_CERT=%s CA=%s
		keep() { mkdir -p /root/kept; cp -a --parents "$1" /root/kept; }
		%s`, m.DataDir, f.Peer.Key, f.Peer.Cert, f.Server.Key, f.Server.Cert, f.CA, script))
}

// latestStart tells one start of a member's etcd from the next.
func (d *desk) latestStart(m *machines.Member) string {
	if m.Files.Unit != "" {
		return m.Property(d.t, "etcd", "InvocationID")
	}
	return m.Script(d.t, "find /var/log/pods -name '*.log' -size +0")
}

// breakMembers returns once each victim has tried to start.
func (d *desk) breakMembers(b breakage, victims []*machines.Member) {
	for _, m := range victims {
		d.c.Stop(d.t, m)
	}
	d.c.Opts.Settings = b.settings
	for _, m := range victims {
		before := d.latestStart(m)
		if b.prepare != nil {
			b.prepare(d, m)
		}
		d.runOn(m, "rm -f /etc/kubernetes/etcd.yaml.parked; "+b.harm)
		d.c.Configure(d.t, m, d.c.InitialCluster(), "existing")
		d.c.Start(d.t, m)
		lab.Eventually(d.t, time.Minute, "etcd on "+m.Name+" has been started", func() error {
			if now := d.latestStart(m); now == before || now == "" {
				return errors.New("not yet")
			}
			return nil
		})
	}
}

func (d *desk) mendMembers(b breakage, victims []*machines.Member) {
	d.c.Opts.Settings = nil
	for _, m := range victims {
		if m.Files.Manifest != "" && strings.Contains(b.harm, "mount") { // the pod would start on half of its data
			d.c.Stop(d.t, m)
		}
		d.runOn(m, `if [ -d /root/kept ]; then (cd /root/kept; find . -type f -exec cp -a --remove-destination {} /{} \;)
			rm -r /root/kept; fi; rm -f /etc/kubernetes/etcd.yaml.parked; `+b.mend)
		m.Heal(d.t)
		d.c.Configure(d.t, m, d.c.InitialCluster(), "existing")
	}
}

func (d *desk) memberIDs() (ids []uint64) {
	for _, m := range d.c.Members {
		ids = append(ids, d.memberID(m))
	}
	return ids
}

// firstStep is where the first screen ends.
var firstStep = regexp.MustCompile(`(?m)^(\w+: )?(starting|changing|running:) `)

// playBreakage is the property: `recover --yes` names the cause on its first screen and sets nothing aside, and
// ends whole once the cause is removed. It returns the screen of the first command.
func (d *desk) playBreakage(b breakage, victims []*machines.Member) string {
	t, ids := d.t, d.memberIDs()
	on, command := victims[0].Machine, "steward recover"
	if len(victims) > 1 {
		on, command = d.laptop, d.overSSH()
	}
	d.breakMembers(b, victims)
	code, screen := d.outcome(d.begins(on, command+" --yes"))
	first := strings.Join(strings.Fields(firstStep.Split(screen, 2)[0]), " ")
	if !regexp.MustCompile(b.says).MatchString(first) {
		t.Errorf("%s: the first screen lacks %q", b.name, b.says)
	}
	if (code != 0 || !b.isRepaired) && (code != 4 || b.isRepaired) {
		t.Errorf("%s: exit code %d", b.name, code)
	}
	if !b.isRepaired && !b.looksLost &&
		strings.Contains(victims[0].Run(t.Context(), "steward", "health").Stdout, "One command") {
		t.Errorf("%s: health says that recover repairs it", b.name)
	}
	for _, m := range d.c.Members {
		left := m.Script(t, `find /var/lib/etcd* /etc/kubernetes /etc/systemd/system/etcd.service.d `+defaultState+
			` -name '*.bak-*' -o -path '*steward-parked/*' -o -name '*steward*.conf' -o -path '*/plans/*' 2>/dev/null || true`)
		if left != "" {
			t.Errorf("%s: left on %s: %s", b.name, m.Name, left)
		}
	}
	d.mendMembers(b, victims)
	d.recovers(on, command)
	d.wantWhole(d.c.Members...)
	if !slices.Equal(d.memberIDs(), ids) {
		t.Errorf("%s: a member was replaced", b.name)
	}
	return screen
}
