package dbfile

import "etcd-steward/backup/revision"

// Record is a name of release 4b9f3d0.
//
// Deprecated: Use [revision.Record].
type Record = revision.Record

// ParseRecord is a name of release 4b9f3d0.
//
// Deprecated: Use [revision.ParseRecord].
var ParseRecord = revision.ParseRecord
