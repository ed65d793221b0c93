package app

import (
	"context"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"mvdan.cc/sh/v3/shell"

	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/operation/restores"
	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/cmd/internal/recovery/local"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/restore/planner"
)

// TestOperationsFitCommands: a step then gets the same session as the command that a person types.
func TestOperationsFitCommands(t *testing.T) {
	var check func(s *command.Spec, path []string)
	check = func(s *command.Spec, path []string) {
		if s.Command != strings.Join(path, " ") || s.IsBare != (s.RunBare != nil) ||
			s.NoEtcd != (s.Uses&command.Etcd == 0) {
			t.Errorf("%s has the operation %+v", path, s.Operation)
		}
		for _, c := range s.Commands {
			check(c, append(slices.Clone(path), c.Name))
		}
	}
	check(Tree(Options{}).Root, nil)
}

// TestStepsShowCommands: a person can type what a step of a recovery says that it runs.
func TestStepsShowCommands(t *testing.T) {
	m := recovery.Member{ID: "8e9e05c52164694d", Name: "m1", PeerURL: "https://10.0.0.1:2380"}
	added := recovery.Member{Name: m.Name, PeerURL: m.PeerURL}
	both := []recovery.Member{m, {Name: "m2", PeerURL: "https://10.0.0.2:2380"}}
	kit := planner.KitOptions{CAKeys: []string{"/root/ca.key"}, Map: []string{"m1=m4=10.0.0.4"}, OthersStay: true}
	to := local.Rewind{Time: time.Now(), File: "/root/a b.db", Gone: []string{"m3"}, Map: kit.Map}
	stopped, stop := context.WithCancel(t.Context())
	stop()
	for _, o := range []recovery.Order{
		{Action: recovery.Renew},
		{Action: recovery.RestoreKit},
		{Action: recovery.FreeSpace},
		{Action: recovery.Disarm},
		{Action: recovery.Adopt},
		{Action: recovery.MoveLeader, Member: m},
		{Action: recovery.Remove, Member: m},
		{Action: recovery.Rejoin, Member: m, SetAside: true, Reason: "it differs"},
		{Action: recovery.Rejoin, Member: added},
		{Action: recovery.Resume, Plan: "P"},
		{Action: recovery.Resume, Plan: "P", Member: added},
		{Action: recovery.Continue, Gone: []string{"m2", "m3"}},
		{Action: recovery.Survive, Members: both[:1], Reason: "it is the last", Use: "survivor"},
		{Action: recovery.Restore, Members: both, Timeline: "T"},
		{Action: recovery.Rewind},
	} {
		var said strings.Builder
		s := session.New(session.Env{Stderr: &said, Sources: config.Options{Root: t.TempDir()}})
		s.Flags.StateDir, o.Endpoints = t.TempDir(), []string{"http://127.0.0.1:1"}
		step := local.Step{Order: o, Kit: kit, Rewind: to}
		_, err := (&local.Machine{Base: s}).Do(stopped, step, local.Secrets{}, func(restores.OpenPlan) {})
		line := regexp.MustCompile(`running: steward (.*)`).FindStringSubmatch(said.String())
		if line == nil {
			t.Errorf("%s shows no command: %v\n%s", o.Action, err, &said)
			continue
		}
		words, _ := shell.Fields(line[1], nil)
		if _, err := Tree(Options{}).Parse(words...); err != nil {
			t.Errorf("%s: %v", line[0], err)
		}
	}
}
