package datadir

import "etcd-steward/backup/dbfile"

// ErrDamaged is a name of release 4b9f3d0.
//
// Deprecated: Use [dbfile.ErrDamaged].
var ErrDamaged = dbfile.ErrDamaged
