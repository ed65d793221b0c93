// Package lives plays the life of an installation, and checks that green means that a restore gives the right
// data. It calls no code of the product. docs/develop/testing.md has the commands.
//
// A [Life] is a list of events, from a seed ([Generate]) or from text ([Parse]). An event that is impossible
// at its turn does nothing, so every part of a life is a life, and [Shrink] can leave out any event. A [Site]
// executes the events: [NewReal] with etcd and the built programs, package sim with simulated ones.
//
// The oracle asks etcd for all keys at every revision, and reads restored databases with bbolt.
//
// # Events
//
// Semicolons or lines separate events, and # begins a comment. After each event, running daemons get the time
// to catch up, unless it ends in "!". A missing N is 0.
//
//	three, unpinned, previous  three masters; no pinned keys; the first daemon is of the previous release
//	                           until etcd's data are replaced behind its back
//	version N, programs        etcd 3.N; the life needs the real programs
//	put N, update N, delete N  write N new keys; change or delete key number N
//	regrow N                   write until etcd is N revisions past the end of the history that it replaced
//	lease, revoke              write a key with a new lease; revoke the lease of the first such key
//	user, drop-user            add a user; delete the first one
//	compact-etcd N             compact etcd, N revisions before its newest
//	restart-etcd, halt-etcd    kill and start etcd; kill it until an event needs it
//	start, stop N, kill N      start all daemons; end daemon N, or all of them
//	lose-state N, lose-key N   kill a daemon and empty its state directory, without or with its key
//	outage, outage-ends        the store is unreachable
//	backup, adopt, verify      backup create; the same with --adopt; backup verify --all
//	prune N, compact           prune to the last N backups and three days of any moment; backup compact
//	copy, repair               copy to the second store; copy back
//	rekey, move                rekey into a new store; continue there
//	save, import               save a snapshot as etcdctl does; import that file
//	restore [HOW] N            restore N revisions before the default point, and start etcd on the result;
//	                           "elsewhere" on a machine that is not pinned, "unused" without starting it
//	give-up                    return to the data directories from before the last restore
//	etcdutl [HOW]              restore the saved file; "bump" raises the revision, "token" changes the ID
//	image, rollback            copy etcd's disks; return to that copy
//	wipe, lose-page            start etcd empty; start it with only its newest record
//	lose KIND N, damage KIND N object number N by age, -1 the newest, among those of a kind: manifest,
//	                           snapshot, segment, successor, repository or any
//	lose-store, remount        the store is empty; its former content is back
//	hours N                    N hours pass
//	check, sweep               check the invariants; restore the newest 40 points
//	mend                       type the hints of all alarms, and check
//	mark, expect WHAT          remember the present; demand a result (see expectations)
//	said WORDS                 demand words from the last command
//	snapshots N, spooled       wait for N backups; wait until the first daemon has spooled all changes
//
// # Limits
//
// A daemon has two minutes to correct a wrong default or to raise an alarm, so that a busy machine causes no
// failure. Only wrong data fails at once. Stores are directories or in memory. No life has a roster, a
// standby, an expiring lease, a member that differs from the others, or `steward restore plan`.
package lives
