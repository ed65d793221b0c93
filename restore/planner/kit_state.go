package planner

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"etcd-steward/backup/trust"
	"etcd-steward/internal/atomicfile"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/disk"
	"etcd-steward/restore/cluster"
	"etcd-steward/restore/install"
)

// Files in the state directory.
const (
	// unfinishedKit exists while a kit is being restored. After a crash, the machine can have a configured
	// etcd and still lack its control plane.
	unfinishedKit = "kit-unfinished"
	// kitFile has the writtenKit.
	kitFile = "kit.json"
)

// A writtenKit is the kit that was last restored to this machine, and the entries of its map.
type writtenKit struct {
	cluster.Kit
	Map string `json:"map,omitempty"`
}

// recordKit must be called before a kit changes the machine.
func (n *Node) recordKit(k *RestoredKit) error {
	if err := atomicfile.WriteState(n.StateDir, unfinishedKit, true); err != nil {
		return err
	}
	moved := k.Map
	if n.Kit.OthersStay { // a later restore would take the map for that of the whole cluster
		moved = nil
	}
	written := writtenKit{cluster.Kit{Host: k.Host, ID: k.ID}, moved.Entries()}
	return errors.Join(atomicfile.WriteState(n.StateDir, mapFile, moved),
		atomicfile.WriteState(n.StateDir, kitFile, written))
}

// HasKit reports whether a node kit was ever restored to the machine with this state directory.
func HasKit(stateDir string) bool { return disk.Exists(filepath.Join(stateDir, kitFile)) }

// KitHost returns the host whose node kit was last restored to this machine; "" if that is unknown.
func KitHost(stateDir string) string {
	k, _ := atomicfile.ReadState[writtenKit](stateDir, kitFile) // most machines have none
	return k.Host
}

// isKitUnfinished reports whether this machine has a part of a kit, and no data.
func (n *Node) isKitUnfinished() bool {
	return disk.Exists(filepath.Join(n.StateDir, unfinishedKit)) &&
		install.CheckNoData(n.Machine()) == nil
}

// awaitsData reports whether an etcd is as a kit leaves it: held and empty.
func awaitsData(m *host.Machine, e *host.Workload) bool {
	return e.Held && install.CheckEmpty(m, e) == nil
}

// waitingKit returns the kit that was restored here if it still waits for data, and else the zero value.
func (n *Node) waitingKit() writtenKit {
	k, err := atomicfile.ReadState[writtenKit](n.StateDir, kitFile)
	if err != nil {
		return writtenKit{}
	}
	m := n.Machine()
	used := func(e host.Workload) bool { return !awaitsData(m, &e) }
	if n.isKitUnfinished() || m.HasMember() && !slices.ContainsFunc(m.Etcds, used) {
		return k
	}
	return writtenKit{}
}

// hasOtherMap reports whether a kit was written, and with other entries than these.
func (k writtenKit) hasOtherMap(entries string) bool {
	sorted := func(list string) []string { return slices.Sorted(strings.SplitSeq(list, ",")) }
	return k.Host != "" && !slices.Equal(sorted(k.Map), sorted(entries))
}

// checkWrittenKit refuses half a kit, and one that contradicts the entries of a restore's map.
func (n *Node) checkWrittenKit(entries string) error {
	switch k := n.waitingKit(); {
	case entries != "" && k.hasOtherMap(entries):
		return fail.Refused(errors.New("this machine's node kit was restored with another map"),
			hint.F("restore it again: %s", n.kitHint(cluster.Kit{}, entries)))
	case n.isKitUnfinished():
		return fail.Refused(errors.New("the restore of this machine's node kit was interrupted"),
			hint.F("finish it: %s", n.kitHint(k.Kit, cmp.Or(entries, k.Map))))
	}
	return nil
}

// kitHint returns the command that restores a kit to this machine; for the zero Kit, its own newest one.
func (n *Node) kitHint(k cluster.Kit, entries string) hint.Text {
	if entries == "" {
		k.Host = cmp.Or(k.Host, n.Hostname)
	}
	args := slices.Concat(flagWords("--host", k.Host), flagWords("--id", string(k.ID)), flagWords("--map", entries),
		flagWords("--ca-key", n.Kit.CAKeys...), n.Hints.State, n.Hints.Reading)
	if i := slices.Index(args, "--allow-unsigned"); i >= 0 {
		args = slices.Delete(args, i, i+2)
	}
	args = slices.DeleteFunc(args, func(arg string) bool { return strings.HasPrefix(arg, "--allow-unsigned=") })
	for _, pin := range n.Hints.Vouched {
		if !n.PinsHosts() && (k.Host == "" || k.Host == pin.Host) {
			args = append(args, "--trust", pin.String())
		}
	}
	return hint.F("{steward restore kit %s}", args)
}

// hintKitTrust replaces the hint for a kit that is not trusted: --allow-unsigned writes none to a machine.
func hintKitTrust(err error) error {
	switch v, refused := trust.VerdictOf(err); {
	case !refused:
		return err
	case v.State == trust.Unknown && v.Host == "":
		pin := trust.Pin{Host: trust.ClaimedHost(err), Key: v.Key}
		return fail.Hint(err, fmt.Sprintf("if %s had this key (see the recovery card, or trust.hosts in any master's steward.yaml), add --trust %q",
			pin.Host, pin))
	}
	return fail.Hint(err, hint.F(
		"find a version that its host has signed with {steward backup kit --list}, and pass its --id to steward restore kit"))
}
