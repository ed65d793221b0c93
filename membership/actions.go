package membership

// The actions, in the order in which a replacement does them; then those of other changes.
const (
	ActionMoveLeader   = "move-leader"
	ActionStopReplaced = "stop-replaced"
	ActionCheckMachine = "check-machine"
	ActionBackup       = "backup"
	ActionConfirmDead  = "confirm-dead"
	ActionRemoveMember = "remove-member"
	ActionWaitGone     = "wait-gone"
	ActionAddMember    = "add-member"
	ActionConfigure    = "configure"
	ActionStart        = "start"
	ActionWaitStarted  = "wait-started" // from here on, the new member works
	ActionCatchUp      = "catch-up"
	ActionPromote      = "promote"
	ActionVerify       = "verify"
	ActionRepoint      = "repoint-kubernetes"
	ActionStopRemoved  = "stop-removed"
	ActionSetAside     = "set-aside"
	ActionUpdateMember = "update-member"
	ActionReaddress    = "readdress"
)

// The actions that come first if the operator's machine can sign a new member's certificates.
const (
	ActionRequestCertificates = "request-certificates"
	ActionSignCertificates    = "sign-certificates"
	ActionInstallCertificates = "install-certificates"
)
