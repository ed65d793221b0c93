package session

import (
	"etcd-steward/backup/verify"
	"etcd-steward/internal/platform"
	"etcd-steward/restore"
)

// StreamMemory is above the need of a stream of any length (80 MB, measured), and below what a master can
// spare beside etcd.
const StreamMemory = 110 << 20

// BoundMemory limits the heap, which could otherwise double before garbage is collected.
func BoundMemory() { platform.SetHeapLimit(StreamMemory) }

// DeepBoot returns the scratch etcd of `verify --deep`, which backup cannot import. It runs in this process,
// so the limit is lifted.
func DeepBoot() verify.Boot {
	platform.LiftHeapLimit()
	return restore.Boot
}
