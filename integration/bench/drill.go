package main

import (
	"path/filepath"
	"slices"

	"etcd-steward/integration/lab"
)

// drills compares `steward drill` and `steward restore verify` with `steward restore data-dir` alone. Both
// restore too, and then read every key back from etcd.
func (b *bench) drills() {
	r := b.start()
	b.took(r.backUp())
	target, spool := filepath.Join(r.dir, "restored"), filepath.Join(r.dir, "drill")
	var drill, verify, restore, anon []float64
	for range b.rounds {
		s, _ := b.took(r.restore(target))
		restore = append(restore, s)
		etcd := lab.StartEtcdOn(b, r.etcd.Version, target)
		s, mb := b.took(r.steward("restore", "verify", "--identity", r.identity, "--endpoints",
			etcd.Endpoint(0), "--spool-dir", spool))
		verify, anon = append(verify, s), append(anon, mb)
		etcd.Kill(0)
		b.remove(target)
		s, _ = b.took(r.steward("drill", "--identity", r.identity, "--no-api", "--spool-dir", spool))
		drill = append(drill, s)
	}
	b.ratio("`drill` without an API server against `restore data-dir` alone", 4, "drill", drill, "restore",
		restore)
	b.ratio("`restore verify`, once etcd has started, against `restore data-dir`", 4, "verify", verify,
		"restore", restore)
	b.add(figure{
		what: "`restore verify`, anonymous memory", target: "none", value: slices.Max(anon), format: "%.1f MB",
		detail: "highest of " + list(anon),
	})
}
