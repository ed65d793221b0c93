// Package renew issues and replaces certificates without a plan. Changes that need one are in package
// rollout.
//
// # Issuing
//
// A [Batch] issues certificates for this machine, for other members, for clients and for requests. It never
// changes which CAs a cluster trusts. All certificates of a batch are signed and checked before the first
// file is written.
//
// # Answers of an external CA, and expired certificates
//
// A [Site] replaces the certificates of one machine with the answers of an external CA. A [Recovery] replaces
// them after they have expired. Neither needs a quorum, a store or an API server. Every file is checked
// before the first one is replaced, and a certificate never moves away from a CA that is trusted.
//
// There is no journal: after an interruption, the files and the processes show what is left to do.
package renew
