package cli

import (
	"testing"

	"etcd-steward/backup/trust"
	"etcd-steward/integration/lab"
)

func TestMain(m *testing.M) {
	lab.RunAtOnce(4)
	m.Run()
}

// What operators and their scripts see of steward.
const (
	defaultState    = "/var/lib/steward-root"
	defaultIdentity = "/root/steward-identity.txt"
	codeVariable    = "STEWARD_PLAN_CODE"
	requestsDir     = "etcd-requests"
	unfinishedKit   = "kit-unfinished"
	adoptAfterCopy  = "steward backup create --adopt"
	useHint         = "repeat the command with --use survivor or --use store"
)

// setupResult is a part of `steward setup -o json`.
type setupResult struct {
	Identity  string      `json:"identity_file"`
	Masters   []trust.Pin `json:"masters"`
	Code      string      `json:"join_code"`
	Retention struct {
		Command string `json:"command"`
	} `json:"retention"`
}
