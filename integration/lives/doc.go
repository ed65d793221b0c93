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
//	three, unpinned            three masters; no pinned keys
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
//	upkeep, accept-loss        verify and prune as stewardd does by default; backup verify --accept-loss
//	check, sweep               check the invariants; restore the newest 40 points
//	mend                       type the hints of all alarms, and check
//	mark, expect WHAT          remember the present; demand a result (see expectations)
//	said WORDS                 demand words from the last command
//	snapshots N, spooled       wait for N backups; wait until the first daemon has spooled all changes
//
// # Masters that disagree
//
// With the setting network, each master has a network namespace, and the store is an S3 server. N is a
// master from 1 on, or else the one that records. Clients and commands then avoid it until heal. Such a life
// has no event above that replaces all disks or changes the store.
//
//	network, five, defaults    three masters with a network; five; the default flush and timeouts
//	cut WHAT N                 from the other masters, or only their peers or clients ports, or only inbound
//	                           or outbound; from its own etcd; from the store
//	pause etcd|daemon N        stop the process
//	freeze N, late N           freeze the member's disk; delay some of its answers
//	outdate WHAT N             its daemon has an old password or certificate
//	diverge fewer|more N, lead its member has fewer or more writes than the others; that member leads
//	backups, corrupt N         back up on sound and faulty masters; the same under CORRUPT of N, or of none
//	wipe-one N, wipe-most      one member, or a majority, starts empty and as new
//	force N, remove N          cut it off and force a new cluster; remove it as etcdctl does
//	force unseen N             the same while no master reaches the store
//	leave-out [most]           one master, or a majority, misses a restore and returns
//	reboot N                   its daemon restarts while its etcd is down
//	lose-sight                 the quorum is lost, and then the last member hangs for a while
//	heal                       end the faults, and replace the members that differ
//
// # Limits
//
// A daemon has two minutes to correct a wrong default or to raise an alarm, so that a busy machine causes no
// failure. Only wrong data fails at once. No life has a roster, a standby, an expiring lease, steward's own
// changes of members, or `steward restore plan`.
package lives
