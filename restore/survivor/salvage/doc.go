// Package salvage audits an etcd database against its log, and makes a new database of what a damaged one
// still holds. The damaged files are only read. Begin at [Run] and [Audit].
//
// # Salvage
//
// bbolt never changes a page that is in use, and etcd never changes a record, so every record on any page, in
// use or free, was once true. The work of [Run] is to tell which of them were the last of their keys:
//
//  1. The branches that are left link the leaves into trees. The best tree is one state of the database.
//  2. Its holes are filled from other trees, loose leaves and an older snapshot.
//  3. The log is laid beside the records, and makes those again that are lost.
//
// The [Report] lists all that stays uncertain.
//
// # Audit
//
// [Audit] compares a database whose structure is sound with its own revisions, and with its log. After a
// power cut, a page can have its former content back. etcd then starts, and serves wrong data.
//
// The log has two ways to contradict a database. It has never asked for one of the values, or etcd must have
// accepted a request after the last one that can have left a key as it is.
//
// # Applying the log
//
// Both need to know what etcd did with each entry of its log, and an [Applier] says so. etcd logs a request
// before it checks it, and logs no result. The checks are those of server/v3 etcdserver/apply and
// etcdserver/txn: alarms, permissions, conditions, leases, and the revisions that a transaction reads.
//
// A log rarely reaches back to a known state, so each check has three answers. Where etcd 3.4 to 3.7 differ,
// the answer is [Maybe]. An Applier follows leases, alarms, users and compactions; its caller has the keys.
package salvage
