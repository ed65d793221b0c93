package restores

import (
	"cmp"
	"path/filepath"
	"slices"
	"time"

	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/term"
	"etcd-steward/restore"
	"etcd-steward/restore/survivor"
)

// next returns the commands that restore the snapshot on this machine.
func (s survivors) next(r survivor.Result) (all []string) {
	add := func(args ...string) { all = append(all, hint.Command{Words: args}.String()) }
	place := session.RestorePlace(s.Session, s.machine)
	for _, m := range r.Best().Members {
		if place.Name == "" && m.Name == r.Best().Name && len(m.PeerURLs) > 0 {
			place.Name, place.PeerURL = m.Name, m.PeerURLs[0]
		}
	}
	if place.DataDir == "" && len(s.machine.Etcds) == 0 {
		place.DataDir = dataDirOf(r.Best())
	}
	dirs, start := []string{cmp.Or(place.DataDir, "/var/lib/etcd"), ""}, []string(nil)
	if own, err := s.machine.Etcd(s.EtcdName()); err == nil {
		dirs[1], _ = own.WALDir()
		switch own.Kind {
		case host.StaticPod:
			start = []string{"mv", own.Parked, own.Manifest}
		case host.Unit: // systemd may start it again after a crash
			add("systemctl", "stop", own.Unit)
			start = []string{"systemctl", "start", own.Unit}
		case host.Container:
			add(own.Runtime, "stop", own.Name)
			start = []string{own.Runtime, "start", own.Name}
		}
	}
	if k0s := s.machine.Controller(); k0s != nil {
		all, start = k0s.ResetFailed().Lines(), []string{"k0s", "start"}
	}
	for _, args := range asideCommands(dirs, disk.AsideSuffix(time.Now())) {
		add(args...)
	}
	var args []string
	if name := s.EtcdName(); name != "" {
		args = []string{"--etcd", name}
	}
	if restore.EtcdHere(s.machine, s.EtcdName(), "") != nil { // then it knows the rest
		args = append(args, "--single")
	} else {
		name, url := cmp.Or(place.Name, "NAME"), cmp.Or(place.PeerURL, "https://ADDRESS:2380")
		args = append(args, "--data-dir", dirs[0], "--name", name, "--initial-cluster", name+"="+url,
			"--initial-advertise-peer-urls", url)
	}
	args = append(args, s.StoreArgs()...) // so that the store knows of the restore, and sees no break
	all = append(all, hint.F("{steward restore data-dir --from-file %s %s}", r.File, args).String())
	if !slices.Contains(start, "") && start != nil {
		add(start...)
	}
	return all
}

// dataDirOf returns the data directory that a survivor was read from; "" if that was a file.
func dataDirOf(d *survivor.Directory) string {
	dir, err := filepath.Abs(d.Path)
	if err != nil || d.Archived {
		return ""
	}
	if disk.Exists(filepath.Join(dir, "snap")) { // its subdirectory member was named
		return filepath.Dir(dir)
	}
	return dir
}

// asideCommands returns what moves the data of these directories away. Some may be missing, or "".
func asideCommands(dirs []string, suffix string) (all [][]string) {
	for _, dir := range dirs {
		if dir == "" || disk.Below(dirs[0], dir) != "" {
			continue
		}
		dir, err := disk.FollowLinks(dir)
		if err != nil {
			continue
		}
		if d, err := disk.Inspect(dir); err == nil && d.Exists && !d.Empty {
			all = append(all, d.AsideCommands(suffix)...)
		}
	}
	return all
}

// answerNext prints the result, and the commands that restore the history that wins.
func (s survivors) answerNext(r survivor.Result, h *survivor.History) error {
	steward := func(t hint.Text) string { return s.Complete(hint.F("{%s %s}", t, s.CommonArgs())).String() }
	side, fromStore := s.winner(h), steward(hint.F("{steward restore plan}"))
	if s.machine.Controller() != nil {
		fromStore = steward(hint.F("{steward recover --use store}"))
	}
	next := []string{} // a script must not pick a side of a fork
	if side == survivor.Store {
		next = []string{fromStore}
	} else if side != "" || h.Relation != survivor.Forked {
		next = s.next(r)
	}
	s.Warn("%s has the cluster's secrets in plain text; remove it after the restore", r.File)
	return s.Answer(struct {
		survivor.Result
		History *survivor.History `json:"history,omitempty"`
		Next    []string          `json:"next"`
	}{r, h, next}, func(p *term.Page) {
		r.Print(p)
		h.Print(p)
		section := func(title string, commands ...string) {
			p.Line("")
			p.Line("%s", title)
			for _, line := range commands {
				p.Line("  %s", line)
			}
		}
		if len(next) == 0 {
			section("To choose, " + useHint + ".")
			return
		}
		if side != survivor.Store {
			section("Once etcd is stopped on all members, restore a cluster of one here:", next...)
			if s.machine.Controller() != nil {
				section("Then on each other controller, one by one, for the steps with which it joins:", "steward recover")
			} else if s.Config.Store != "" {
				section("Or restore it on several masters, as a backup with the ID that the first command prints:",
					steward(hint.F("{steward backup create --from-file %s}", r.File)),
					steward(hint.F("{steward restore plan --id ID}")))
			} else if len(s.machine.Etcds) > 0 {
				section("Or do all that with one command, which also says how the others join:",
					steward(hint.F("{steward restore plan --from-file %s}", r.File)))
			}
		}
		if side != survivor.Survivor {
			section("To restore the store's history instead of this file:", fromStore)
		}
	})
}
