package main

import (
	"etcd-steward/backup/verify"
	"etcd-steward/internal/heaplimit"
	"etcd-steward/restore"
)

// streamMemory is above the need of a stream of any length (80 MB, measured), and below what a master can
// spare beside etcd.
const streamMemory = 110 << 20

// boundMemory limits the heap, which could otherwise double before garbage is collected.
func boundMemory() { heaplimit.Set(streamMemory) }

// deepBoot returns the scratch etcd of `verify --deep`, which backup cannot import. It runs in this process,
// so the limit is lifted.
func deepBoot() verify.Boot {
	heaplimit.Lift()
	return restore.Boot
}
