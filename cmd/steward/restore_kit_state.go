package main

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"etcd-steward/backup/trust"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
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
func recordKit(s *command.Session, k *restoredKit) error {
	if err := writeState(s, unfinishedKit, true); err != nil {
		return err
	}
	return errors.Join(writeState(s, mapFile, k.Map),
		writeState(s, kitFile, writtenKit{cluster.Kit{Host: k.Host, ID: k.ID}, k.Map.Entries()}))
}

// isKitUnfinished reports whether this machine has a part of a kit, and no data.
func isKitUnfinished(s *command.Session) bool {
	return disk.Exists(filepath.Join(s.StateDir(), unfinishedKit)) &&
		install.CheckNoData(host.Detect("/")) == nil
}

// awaitsData reports whether an etcd is as a kit leaves it: held and empty.
func awaitsData(m *host.Machine, e *host.Workload) bool {
	return e.Held && install.CheckEmpty(m, e) == nil
}

// waitingKit returns the kit that was restored here if it still waits for data, and else the zero value.
func waitingKit(s *command.Session) (k writtenKit) {
	if readState(s, kitFile, &k) != nil {
		return writtenKit{}
	}
	m := host.Detect("/")
	used := func(e host.Workload) bool { return !awaitsData(m, &e) }
	if isKitUnfinished(s) || command.HasMember(m) && !slices.ContainsFunc(m.Etcds, used) {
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
func checkWrittenKit(s *command.Session, entries string) error {
	switch k := waitingKit(s); {
	case entries != "" && k.hasOtherMap(entries):
		return fail.Refused(errors.New("this machine's node kit was restored with another map"),
			"restore it again: "+kitHint(s, cluster.Kit{}, entries))
	case isKitUnfinished(s):
		return fail.Refused(errors.New("the restore of this machine's node kit was interrupted"),
			"finish it: "+kitHint(s, k.Kit, cmp.Or(entries, k.Map)))
	}
	return nil
}

// kitHint returns the command that restores a kit to this machine; for the zero Kit, its own newest one.
func kitHint(s *command.Session, k cluster.Kit, entries string) string {
	if entries == "" {
		k.Host = cmp.Or(k.Host, command.Hostname())
	}
	var args []string
	for _, flag := range [][]string{{"--host", k.Host}, {"--id", string(k.ID)}, {"--map", entries}} {
		if flag[1] != "" {
			args = append(args, flag...)
		}
	}
	args = slices.Concat(args, command.RepeatArgs(s, "ca-key", "state-dir"), s.CommonArgs())
	if i := slices.Index(args, "--allow-unsigned"); i >= 0 {
		args = slices.Delete(args, i, i+2)
	}
	for _, pin := range s.Vouched {
		if len(s.Config.Trust.Hosts) == 0 && (k.Host == "" || k.Host == pin.Host) {
			args = append(args, "--trust", pin.String())
		}
	}
	return kitCommand(args)
}

// hintKitTrust replaces the hint for a kit that is not trusted: --allow-unsigned writes none to a machine.
func hintKitTrust(err error) error {
	switch v, refused := trust.VerdictOf(err); {
	case !refused:
		return err
	case v.State == trust.Unknown && v.Host == "":
		pin := trust.Pin{Host: trust.ClaimedHost(err), Key: v.Key}
		return fail.Hint(err, fmt.Sprintf("if %s had this key (see the recovery card, or trust.hosts in any master's "+
			"steward.yaml), add --trust %q", pin.Host, pin))
	}
	return fail.Hint(err, "find a version that its host has signed with steward backup kit --list, and pass "+
		"its --id to steward restore kit")
}
