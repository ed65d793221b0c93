// Package install puts the files of a node kit on a machine, or below a directory. It writes only to the
// places that a kit can change, and keeps every file that it replaces. Installing a kit never lets an etcd
// start: without data it would serve an empty cluster.
//
// Begin at [Prepare] and [Plan.Execute].
//
// # New addresses
//
// An [AddressMap] translates a cluster to other names and addresses: its members, and the files and
// certificates of its node kits. The translation uses neither the network nor files. A kit that would still
// lead a program to the old site is refused. An [UnmappedHostsError] names the addresses that the map lacks,
// and `steward recover` asks for them.
//
// # A master's own files
//
// An [Edit] changes the certificates and addresses in a master's own files. [RenewCertificates] and
// [Readdress] read those files as a node kit, and edit it as the restore of a kit would. Only the files that
// differ are written back.
package install
