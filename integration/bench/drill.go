package main

import (
	"os"
	"path/filepath"
)

// drills compares `steward drill` with `steward restore data-dir` alone. A drill also hashes every key, starts
// etcd and reads everything back.
func (b *bench) drills() {
	r := b.start()
	b.took(r.steward("backup", "create", "--endpoints", r.etcd.Endpoint(0), "--recipient", r.recipient))
	target := filepath.Join(r.dir, "restored")
	var drill, restore []float64
	for range b.rounds {
		s, _ := b.took(r.steward("restore", "data-dir", "--identity", r.identity, "--data-dir", target,
			"--name", "default", "--single", "--initial-advertise-peer-urls", "http://localhost:2380", "--yes"))
		restore = append(restore, s)
		if err := os.RemoveAll(target); err != nil {
			b.Fatalf("clean up: %v", err)
		}
		s, _ = b.took(r.steward("drill", "--identity", r.identity, "--no-api", "--spool-dir",
			filepath.Join(r.dir, "drill")))
		drill = append(drill, s)
	}
	b.ratio("`drill` without an API server against `restore data-dir` alone", 5, "drill", drill, "restore",
		restore)
}
