package main

import (
	"os"
	"os/exec"
	"path/filepath"

	"etcd-steward/integration/lab"
	"etcd-steward/restore/datadir"
)

// salvages compares `restore survivor` of a damaged database with etcdutl's restore of a sound one.
func (b *bench) salvages() {
	r := b.startFilled(false)
	logged := lab.FillOptions{Keys: 20_000, ValueSize: valueBytes, Seed: 2}
	lab.Fill(b, r.etcd.Client(b), logged)
	sound, target := filepath.Join(r.dir, "sound.db"), filepath.Join(r.dir, "result")
	b.took(exec.CommandContext(b.Context(), lab.Tool(b, "etcdctl"), "--endpoints", r.etcd.Endpoint(0),
		"snapshot", "save", sound))
	r.etcd.Kill(0)
	b.losePages(datadir.DBPath(r.etcd.DataDir(0)))
	var ours, usual, anon []float64
	for range b.rounds {
		s, mb := b.took(exec.CommandContext(b.Context(), filepath.Join(lab.Root(), "bin", "steward"), "restore",
			"survivor", "--from", r.etcd.DataDir(0), "--to", target, "--force", "a benchmark"))
		ours, anon = append(ours, s), append(anon, mb)
		b.remove(target)
		s, _ = b.took(exec.CommandContext(b.Context(), lab.Tool(b, "etcdutl"), "snapshot", "restore", sound,
			"--data-dir", target))
		usual = append(usual, s)
		b.remove(target)
	}
	b.ratio("`restore survivor` of a damaged database against `etcdutl snapshot restore` of a sound one", 5,
		"steward", ours, "etcdutl", usual)
	b.limit("the same, anonymous memory", 500, "MB", anon)
}

func (b *bench) losePages(path string) {
	const page = 4096
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		b.Fatalf("%v", err)
	}
	defer func() { _ = f.Close() }()
	_, err = f.WriteAt(make([]byte, 2*page), 0)
	for at := int64(1000 * page); err == nil && at < int64(b.mb)*1e6; at += 1000 * page {
		_, err = f.WriteAt(make([]byte, page), at)
	}
	if err != nil {
		b.Fatalf("%v", err)
	}
}
