package backup

import (
	"etcd-steward/backup/damage"
	"etcd-steward/backup/point"
	"etcd-steward/backup/verify"
)

// Types of release 4b9f3d0.
//
// Deprecated: Use package verify.
//
//nolint:revive // each is documented where it is defined
type (
	Boot           = verify.Boot
	ChangesFinding = verify.ChangesFinding
	ChangesVerdict = verify.ChangesVerdict
	Damage         = verify.Damage
	Loose          = verify.Loose
	Report         = verify.Report
	Row            = verify.Backup
	Verdict        = verify.Verdict
	VerifiedReach  = verify.Reach
	VerifyOptions  = verify.Options
)

// Constants of release 4b9f3d0.
//
// Deprecated: Use package verify.
const (
	ResultBad   = verify.ResultBad
	ResultBytes = verify.ResultBytes
	ResultOK    = verify.ResultOK
)

// Functions of release 4b9f3d0.
//
// Deprecated: Use package verify.
var (
	ReachWords = verify.ReachWords
	Verify     = verify.Run
)

// Found is a name of release 4b9f3d0.
//
// Deprecated: Use [damage.Found].
var Found = damage.Found

// Types of release 4b9f3d0.
//
// Deprecated: Use package point.
//
//nolint:revive // each is documented where it is defined
type (
	LocateOptions      = point.Options
	Located            = point.Located
	MaterialiseOptions = point.MaterialiseOptions
	Point              = point.Point
	Progress           = point.Progress
	Rebuilt            = point.Rebuilt
	Resolved           = point.Resolved
	Span               = point.Span
)

// Newest is a name of release 4b9f3d0.
//
// Deprecated: Use [point.Newest].
const Newest = point.Newest

// Functions of release 4b9f3d0.
//
// Deprecated: Use package point.
var (
	Locate      = point.Locate
	LocateSpan  = point.LocateSpan
	RebuiltFrom = point.RebuiltFrom
)
