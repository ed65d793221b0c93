// Package query answers what a key or a range of keys was at a restore point ([Get]), how it came to be so
// ([History]), and what differs between two points ([Diff]). It reads a snapshot's db file and the change
// log; nothing is restored or changed.
//
// Memory is bounded whatever the number and the size of the keys: what does not fit is read in several
// passes. Keys and values are as etcd has them; restore/kube knows what a value means.
package query
