package changes

import "etcd-steward/backup/revision"

// KeyValue is a name of release 4b9f3d0.
//
// Deprecated: Use [revision.KeyValue].
type KeyValue = revision.KeyValue

// TombstoneKeyLen is a name of release 4b9f3d0.
//
// Deprecated: Use [revision.KeyLen].
const TombstoneKeyLen = revision.KeyLen

// Functions of release 4b9f3d0.
//
// Deprecated: Use package revision.
var (
	AppendTombstone = revision.AppendTombstone
	ParseKeyValue   = revision.ParseKeyValue
)

// Constants of release 4b9f3d0.
//
// Deprecated: Kept only for programs that were written against that release.
const (
	FrameSize  = frameSize
	KindHeader = kindHeader
	MaxOther   = maxOther
)
