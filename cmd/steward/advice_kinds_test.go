package main

import (
	"testing"

	"etcd-steward/cmd/internal/health"
)

const (
	needsHistory = "takes an earlier look, which one command does not have"
	passes       = "passes before anybody can type"
)

// untypedAdvice has the reason why no case of TestAdviceTyped covers a kind of finding.
var untypedAdvice = map[health.Kind]string{
	health.ClusterChanged:   needsHistory,
	health.WentBack:         needsHistory,
	"leader-flapping":       needsHistory,
	"growth":                needsHistory,
	"members-differ":        passes,
	"leader-differs":        passes,
	"term-differs":          passes,
	"member-stuck":          "takes a frozen disk: the life cut-off-recorder",
	"lag":                   passes,
	health.HashUnknown:      "takes a large database: TestHealthOfLargeCluster",
	"force-new-cluster":     "takes an etcd that this machine starts",
	"kit-none":              "takes a master: TestMachinesKit",
	"keys-unpinned":         "takes a master: TestSetupRepairs",
	"member-fault":          "typed in integration/cli: TestOneDiagnosis",
	"control-plane":         "advises no command of steward",
	"began-empty":           "typed in integration/cli: TestRecoverBeganEmpty",
	health.HistoryBreak:     "typed in cmd/stewardd: TestOneJudge",
	"history-unchecked":     "typed in break-unchecked.txtar",
	health.BackupLost:       "typed in cmd/stewardd: TestOneJudge",
	"revocation-unverified": "followed in revoke.txtar",
	health.SetAside:         "advises no command of steward",
	"key-untrusted":         "followed in cmd/stewardd: TestLostKey",
	"keys-dropped":          "its restore takes a master; cmd/stewardd: TestDeletedKeys checks the revision",
	"example-keys":          "advises no command of steward",
	"token-expires":         "advises no command of steward",
	"credential-unused":     "advises no command of steward",
	"record-spooled":        "advises no command of steward",
	"signature":             "typed in cmd/stewardd: TestOneJudge",
	"retention":             "its advice comes from cmd/internal/pruning",
	"retention-differs":     "followed in integration/cli: TestSetupClusterSettings",
	"notify-differs":        "advises no command of steward",
	"cluster-renamed":       "typed in integration/cli: TestSetupClusterSettings",
	"daemon-none":           "takes a master",
	"kit-ca-keys":           "takes a master",
	"etcd-unprotected":      "takes a master: TestTwoEtcds",
	"installer-ca-key":      "advises no command of steward",
	"restore-refused":       "takes a master, and repeats the hint of the restore",
	health.SplitBrain:       "takes machines: TestSplitBrain",
	"daemon-silent":         "advises no command of steward",
	health.StoreShared:      "advises no command of steward",
	"v2-keys":               "advises no command of steward",
	"members-unseen":        "its command is for other machines",
	"never-compacts":        "advises no command of steward",
	"users-unrecorded":      "takes etcd 3.4",
	"plan-open":             "takes a plan: plan-open.txtar",
	"paused":                "typed in pause.txtar",
	"tls":                   "takes a master: TestMachinesTLSCheck",
	"copy-store":            "takes a copy: copies.txtar",
	"copy-lag":              "takes a copy: copies.txtar",
	"drill-failed":          "takes a drill: drill.txtar",
	"standby-diverged":      "takes a change log with a wrong hash: backup/standby",
	"standby-stale":         "advises no command of steward",
	"drill-old":             "takes a schedule of drills that has lapsed",
	"identity-unchecked":    "takes 90 days",
	"identity-on-master":    "takes a master: TestSetupLeavesNoFalseTrust",
	"alarm-other":           "no etcd raises another alarm",
	"server-error":          "every error that an idle etcd reports is another finding",
	"version-bug":           "advises no command of steward",
	"version-old":           "advises no command of steward",
	"slow-fsync":            "takes a slow disk",
	"slow-commit":           "takes a slow disk",
	"clock":                 "takes a second clock",
}

// TestAdviceCovered checks that a case covers every kind of finding, or that there is a reason why none does.
func TestAdviceCovered(t *testing.T) {
	typed := map[health.Kind]bool{}
	for _, c := range adviceCases() {
		for _, k := range c.kinds {
			typed[k] = true
		}
	}
	for _, k := range health.Kinds {
		if reason := untypedAdvice[k]; typed[k] == (reason != "") {
			t.Errorf("%s: typed %t, reason %q: want one of the two", k, typed[k], reason)
		}
	}
}
