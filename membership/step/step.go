// Package step has the names of the actions in the plans that change members. Plans in stores refer to them,
// so they must not change. A new step needs its name here, its action in membership/act, and a place in the
// plans of package membership that have it.
package step

// The actions, in the order in which a replacement does them; then those of other changes.
const (
	MoveLeader   = "move-leader"
	StopReplaced = "stop-replaced"
	CheckMachine = "check-machine"
	Backup       = "backup"
	ConfirmDead  = "confirm-dead"
	RemoveMember = "remove-member"
	WaitGone     = "wait-gone"
	AddMember    = "add-member"
	Configure    = "configure"
	Start        = "start"
	WaitStarted  = "wait-started" // from here on, the new member works
	CatchUp      = "catch-up"
	Promote      = "promote"
	Verify       = "verify"
	Repoint      = "repoint-kubernetes"
	StopRemoved  = "stop-removed"
	SetAside     = "set-aside"
	UpdateMember = "update-member"
	Readdress    = "readdress"
)

// The actions that come first if the operator's machine can sign a new member's certificates.
const (
	RequestCertificates = "request-certificates"
	SignCertificates    = "sign-certificates"
	InstallCertificates = "install-certificates"
)
