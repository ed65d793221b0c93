package main

import (
	"io"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"etcd-steward/integration/lab"
)

// keysApply compares `keys apply` with reading the keys, and writing them in plain transactions.
func (b *bench) keysApply() {
	r := b.startEmpty()
	cli, filled := r.etcd.Client(b), lab.FillOptions{Prefix: "/app/", Keys: 100_000, ValueSize: valueBytes, Seed: 1}
	lab.Fill(b, cli, filled)
	b.took(r.steward("backup", "create", "--endpoints", r.etcd.Endpoint(0), "--recipient", r.recipient))
	deleteAll := func() {
		deleted, err := cli.Delete(b.Context(), filled.Prefix, clientv3.WithPrefix())
		if err != nil || deleted.Deleted != int64(filled.Keys) {
			b.Fatalf("delete the keys: %v, %v", deleted, err)
		}
		_, err = cli.Compact(b.Context(), deleted.Header.Revision, clientv3.WithCompactPhysical())
		if err != nil {
			b.Fatalf("compact: %v", err)
		}
	}
	var ours, usual, anon []float64
	for range b.rounds {
		deleteAll()
		s, mb := b.took(r.steward("keys", "apply", filled.Prefix, "--prefix", "--yes", "--identity", r.identity,
			"--endpoints", r.etcd.Endpoint(0), "--state-dir", r.dir))
		ours, anon = append(ours, s), append(anon, mb)
		deleteAll()
		read := r.steward("keys", "get", filled.Prefix, "--prefix", "--print-value-only", "--identity", r.identity)
		read.Stdout = io.Discard
		s, _ = b.took(read)
		usual = append(usual, s+b.putPlainly(cli, filled))
	}
	b.ratio("`keys apply` of 100,000 keys of 1 KiB against `keys get` and plain transactions of 128 puts", 2,
		"steward", ours, "plain", usual)
	b.limit("the same, anonymous memory", 150, "MB", anon)
}

// putPlainly returns the seconds that the transactions took.
func (b *bench) putPlainly(cli *clientv3.Client, o lab.FillOptions) (seconds float64) {
	var puts []clientv3.Op
	for i := range o.Keys {
		puts = append(puts, clientv3.OpPut(o.Key(i), string(o.Value(i))))
		if len(puts) < 128 && i < o.Keys-1 {
			continue
		}
		start := time.Now()
		_, err := cli.Txn(b.Context()).Then(puts...).Commit()
		if err != nil {
			b.Fatalf("put the keys: %v", err)
		}
		seconds, puts = seconds+time.Since(start).Seconds(), nil
	}
	return seconds
}
