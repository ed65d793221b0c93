// Package sim runs the recorder, snapshots, compaction, prune and the plan engine against a simulated etcd,
// store and clock, and compares what they do with a model. A seed decides everything that happens, so a
// failure can be repeated. docs/develop/testing.md has the commands.
//
// # A run
//
// One to three daemons run in two to four shifts of a few minutes. Between them, hours pass, and etcd is
// written to and compacted. Every shift begins with a storm of faults, and the last ends in a calm. Then two
// plans compete for the cluster in another storm, and must finish after it. TestSeeds fails if a kind of
// fault or outcome never occurs.
//
//   - The store has every fault of integration/storetest, late listings, a full bucket, and hosts that are
//     cut off. It passes the conformance suite, and is the only stand-in for a store that tests may use.
//   - Processes are killed before any request, or between a change and its answer. The next one finds the
//     spool or the journal of that moment.
//   - etcd stops, restarts, and compacts revisions that were not recorded yet.
//   - Clocks differ by up to 15 minutes. In a tenth of the seeds, one host is up to two days ahead.
//   - Steps fail or stop halfway. Operators interrupt, roll back, compete for a party, and take over.
//
// The clock is that of testing/synctest. Every request and pause blocks. Once all goroutines are blocked, a
// scheduler sorts the new calls, draws their delays from the seed, and releases one (TestSeedRepeats).
//
// # Invariants
//
// The model sees every change of the store, and knows etcd's whole history.
//
//   - Every segment has exactly etcd's records, and every manifest etcd's hash. Two minutes into a calm,
//     every revision older than the flush interval and a second is restorable, unless etcd has compacted it.
//     At the end, the newest and a random point are restored and compared.
//   - A recorder forks only after a compaction has removed what it would compare. Each fork is restored too.
//   - No deletion removes the newest revision, one within any_moment, or one of the last or hourly backups.
//     No manifest is without its data.
//   - One plan is open at a time. Each stored state follows from the one before, and agrees with the actions.
//     Only a party's machine works on its steps, in their order.
//   - The listing offers exactly the restorable revisions, and names every hole as a gap. A recorder has
//     signaled every skipped revision.
//
// # Lives
//
// [WithSite] plays the events of package lives in a world without storms. It adds restores, leases, users and
// signatures. Commands are calls of the Go API, and "three" means three daemons beside one member.
//
// # Not simulated in a run
//
//   - stewardd itself: a small loop calls what its jobs call.
//   - etcd's insides: several members, restores, leases, users, faulty watches, and the transport.
//   - The S3 client, Object Lock and signatures.
//   - Failing disks, which package powercut covers.
//   - Real actions of plans, late parties, and runs without a store. The locks of plans see no clock skew.
//   - Clocks that jump or are hours behind, and restores to a time.
//   - Races between two requests: the scheduler orders requests, not instructions.
package sim
