package membership

import (
	"etcd-steward/internal/gate"
	"etcd-steward/internal/uptime"
	"etcd-steward/membership/step"
)

// Gate is a name of release 4b9f3d0.
//
// Deprecated: Kept only for programs that were written against that release.
type Gate = gate.Gate

// Moment is a name of release 4b9f3d0.
//
// Deprecated: Kept only for programs that were written against that release.
type Moment = uptime.Moment

// Now is a name of release 4b9f3d0.
//
// Deprecated: Kept only for programs that were written against that release.
var Now = uptime.Now

// StepStarted is a name of release 4b9f3d0.
//
// Deprecated: Use [step.WaitStarted].
const StepStarted = step.WaitStarted
