package maintain

import "etcd-steward/internal/gate"

// Gate is a name of release 4b9f3d0.
//
// Deprecated: Kept only for programs that were written against that release.
type Gate = gate.Gate

// Types of release 4b9f3d0.
//
// Deprecated: Use [Options].
//
//nolint:revive // each is documented where it is defined
type (
	DefragOptions  = Options
	NospaceOptions = Options
)
