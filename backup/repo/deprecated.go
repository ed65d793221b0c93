package repo

import (
	"etcd-steward/backup/repo/manifest"
	"etcd-steward/backup/repo/marks"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/repo/sealed"
)

// Types of release 4b9f3d0.
//
// Deprecated: Use package marks.
//
//nolint:revive // each is documented where it is defined
type (
	Recorded      = marks.Recorded
	RecordedGap   = marks.RecordedGap
	Verification  = marks.Verification
	VerifiedRange = marks.VerifiedRange
)

// Constants of release 4b9f3d0.
//
// Deprecated: Use package marks.
const (
	LevelBytes    = marks.LevelBytes
	LevelContent  = marks.LevelContent
	LevelDatabase = marks.LevelDatabase
	LevelDeep     = marks.LevelDeep
	LevelProven   = marks.LevelProven
	LevelRebuilt  = marks.LevelRebuilt
)

// Functions of release 4b9f3d0.
//
// Deprecated: Use package marks.
var (
	AtLeast   = marks.AtLeast
	Strongest = marks.Strongest
)

// Types of release 4b9f3d0.
//
// Deprecated: Use package manifest.
//
//nolint:revive // each is documented where it is defined
type (
	Block       = manifest.Block
	Database    = manifest.Database
	MadeFrom    = manifest.MadeFrom
	Manifest    = manifest.Manifest
	MemberProof = manifest.MemberProof
	Object      = manifest.Object
	Source      = manifest.Source
)

// MaxBlockSize is a name of release 4b9f3d0.
//
// Deprecated: Use [manifest.MaxBlockSize].
const MaxBlockSize = manifest.MaxBlockSize

// Functions of release 4b9f3d0.
//
// Deprecated: Use package manifest.
var (
	DecodeManifest = manifest.Decode
	EncodeManifest = manifest.Encode
)

// Board is a name of release 4b9f3d0.
//
// Deprecated: Use [sealed.Board].
type Board = sealed.Board

// Functions and errors of release 4b9f3d0.
//
// Deprecated: Use package sealed.
var (
	ErrDamaged     = sealed.ErrDamaged
	ErrNewerFormat = sealed.ErrNewerFormat
	Seal           = sealed.Seal
	Unseal         = sealed.Unseal
)

// Types of release 4b9f3d0.
//
// Deprecated: Use package object.
//
//nolint:revive // each is documented where it is defined
type (
	ClusterID  = object.ClusterID
	Revision   = object.Revision
	SHA256     = object.SHA256
	Segment    = object.Segment
	SnapshotID = object.SnapshotID
	Timeline   = object.Timeline
)

// Functions of release 4b9f3d0.
//
// Deprecated: Use package object.
var (
	DataKey             = object.DataKey
	IsSegmentKey        = object.IsSegmentKey
	ManifestKey         = object.ManifestKey
	NewSnapshotID       = object.NewSnapshotID
	ParseClusterID      = object.ParseClusterID
	ParseSegmentKey     = object.ParseSegmentKey
	ParseSnapshotID     = object.ParseSnapshotID
	ParseTimeline       = object.ParseTimeline
	SegmentKey          = object.SegmentKey
	SortSegments        = object.SortSegments
	ValidateClusterName = object.ValidateClusterName
)
