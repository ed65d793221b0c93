package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"etcd-steward/integration/lab"
)

const (
	againstSave = "`backup create` to S3, compressed and encrypted, against `etcdctl snapshot save` to " +
		"local disk"
	againstPipeline = "`backup create` against save, `zstd -T0`, `age`, upload"
)

// snapshots compares `steward backup create` to S3 with `etcdctl snapshot save` to the local disk alone, and
// with the usual pipeline that ends at the same place: save, zstd, age, upload. It also compares it
// with the previous release.
func (b *bench) snapshots() {
	s := b.timeSnapshots(b.start())
	b.ratio(againstSave, 0.9, "create", s.ours, "save", s.alone)
	b.ratio(againstPipeline, 0.6, "create", s.ours, "pipeline", s.usual)
	b.figures[len(b.figures)-1].detail += fmt.Sprintf(
		"; the pipeline's first step, save, alone takes %.2f of it on this machine; the file compresses %.1f:1",
		median(s.alone)/median(s.usual), s.compression)
	b.ratio("`backup create` against the previous release", 1.1, "now", s.ours, "previous", s.previous)
}

// denseSnapshots reports the same for values that compress 2:1, in an etcd of its own.
func (b *bench) denseSnapshots() {
	r := b.startFilled(true)
	defer r.etcd.Stop(0)
	s := b.timeSnapshots(r)
	report := func(what string, theirs []float64) {
		var ratios []float64
		for i, ours := range s.ours {
			ratios = append(ratios, ours/theirs[i])
		}
		b.add(figure{
			what: what + ", values that compress 2:1", target: "none", value: median(ratios), format: "%.2f",
			ok: true, detail: fmt.Sprintf("create %s s; the other %s s; the file compresses %.1f:1",
				list(s.ours), list(theirs), s.compression),
		})
	}
	report(againstSave, s.alone)
	report(againstPipeline, s.usual)
	b.limit("`backup create`, anonymous memory, values that compress 2:1", 120, "MB", s.anon)
}

// snapshotTimes has one value per round: seconds, and MB of anonymous memory.
type snapshotTimes struct {
	ours, previous, alone, usual, anon []float64
	compression                        float64 // by the pipeline's zstd
}

func (b *bench) timeSnapshots(r *rig) (t snapshotTimes) {
	plain, packed, sealed := filepath.Join(r.dir, "usual.db"), filepath.Join(r.dir, "usual.db.zst"),
		filepath.Join(r.dir, "usual.db.zst.age")
	save := func() *exec.Cmd {
		return exec.Command(lab.Tool(b, "etcdctl"), "--endpoints", r.etcd.Endpoint(0), "snapshot", "save",
			plain)
	}
	create := func(r *rig) *exec.Cmd {
		return r.steward("backup", "create", "--endpoints", r.etcd.Endpoint(0), "--recipient", r.recipient)
	}
	old := *r
	old.cluster, old.programs = "previous", previousPrograms
	timeInto := func(seconds *[]float64, cmds ...*exec.Cmd) (anonMB float64) {
		s, anonMB := b.took(cmds...)
		*seconds = append(*seconds, s)
		return anonMB
	}
	b.took(save()) // warm: the server has read its file once
	b.inTurn(
		func() { timeInto(&t.alone, save()) },
		func() { t.anon = append(t.anon, timeInto(&t.ours, create(r))) },
		func() { timeInto(&t.previous, create(&old)) },
		func() {
			timeInto(&t.usual, save(), exec.Command("zstd", "-q", "-f", "-T0", plain, "-o", packed),
				exec.Command(lab.Tool(b, "age"), "-r", r.recipient, "-o", sealed, packed),
				r.curl("-T", sealed, r.s3.Endpoint+"/"+r.s3.Bucket+"/usual/backup.db.zst.age"))
		})
	length := func(path string) float64 {
		st, err := os.Stat(path)
		if err != nil {
			b.Fatalf("%v", err)
		}
		return float64(st.Size())
	}
	t.compression = length(plain) / length(packed)
	return t
}
