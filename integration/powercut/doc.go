// Package powercut cuts the power after every write that the product makes to a disk, and lets that disk lie
// or fail. It has tests only. docs/develop/testing.md has the command.
//
// # Method
//
// The product works in a QEMU guest, on an ext4 without periodic commits or writeback. etcd and S3 run on the
// host. QEMU's blklogwrites records every write and flush. The guest adds marks to that log: a step begins,
// the product has reported success, the store has accepted an object.
//
// The host builds a disk from every prefix of the log that ends in a write or a mark. If writes were not
// flushed by then, up to three more disks lack a seeded half of their blocks. After a mark, another lacks
// them all. Disks with the same files and marks are recovered once, with the store as it was at the cut.
//
// Each path runs twice. Under async, only an fsync makes anything durable. Under dirsync, every change of a
// directory does, as if etcd had called fsync on the same disk. Each path also runs on dm-flakey. With
// error_writes, it must report the error. After drop_writes, e2fsck runs before the mount.
//
// # Required after every cut
//
//   - data-dir: The old data is intact. The target is old, empty or complete, and complete after a success.
//     etcd serves a complete one with the source's HashKV. Otherwise the next restore succeeds and leaves no
//     litter.
//   - journal: It has every action that has begun. Resuming gives the new data, and rolling back the old.
//   - spool: Without etcd, the next recorder uploads every spooled revision. With etcd, it continues without
//     a gap. All segments are intact and lead to etcd's HashKV.
//   - store: The next backup succeeds and empties the spool. Every reported backup exists and verifies.
//   - standby: It is usable unless it was being replaced. The next update leads to etcd's HashKV.
//
// # Not covered
//
//   - Other file systems. An fsync on ext4 commits all earlier changes of directories. That hides a missing
//     one, such as that after a store has linked an object.
//   - Resuming without a reboot after dropped writes.
//   - Torn blocks, background writeback, and a second cut during the recovery.
//   - stewardd itself, and the real actions of plans. TestRestoreInGuest has whole restores at a few cuts.
//   - Large databases. These have about 250 KiB, so no update of the standby is split into batches.
package powercut
