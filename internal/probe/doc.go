// Package probe connects to the members of a cluster, asks them what they know, and groups them by their
// data. It changes nothing. Begin with [Look], which returns a [View].
//
// # Asking all members
//
// All members are asked at once, and each within a bound. Their answers are kept apart: members that disagree
// are the only sign of a cluster that has silently split. [Look] works with one member left, without a
// quorum, with authentication, and with endpoints that swallow every packet.
//
// # Connecting to one member
//
// An [EndpointAccess] connects to one member at one client URL. If that fails, it finds out why, in one
// sentence with a hint. etcd's own client waits and retries until its deadline, and has then forgotten why
// the connection failed. Here every request is bounded, nothing is retried, and no proxy is used.
//
// # Sides
//
// A [Side] has members that share their data. [SidesOf] says who speaks for a cluster whose members disagree.
// It is pure, and the one rule for the recorder, snapshots, gates and health.
//
// Members are on different sides only if something proves it. A member that lags has a part of the same
// history, and one that does not answer is on no side. A higher revision never makes a side the better one.
//
// # A member's data
//
// Masters and pods share three pure rules. [DataReading.State] says what state a data directory is in.
// [DiskAgainstStore] says how it relates to the store, and [DataReplaces] whether a restore has replaced it.
// cmd/internal/recovery/examiner reads what these rules need.
package probe
