package health

import (
	"crypto/x509"
	"errors"
	"time"

	"etcd-steward/cmd/internal/config"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/plan"
	"etcd-steward/membership/pki/check"
)

// justSetUp is a daemon that has neither recorded nor verified since its first backup.
func justSetUp(ago time.Duration) func(*Input) {
	return func(in *Input) {
		b := in.Backup
		b.First, b.Through, b.Verified = now.Add(-ago), time.Time{}, time.Time{}
		b.Daemons = []Daemon{{Host: "h", At: now, Records: true, Verifies: true}}
	}
}

// backupCases are of certificates, backups and jobs.
var backupCases = []judgeCase{
	{"certificates", func(in *Input) {
		in.View.Answers[0].Certificates = []*x509.Certificate{certificate("a", now.Add(20*day))}
		in.View.Answers[1].Certificates = []*x509.Certificate{certificate("b", now.Add(10*day))}
		in.View.Answers[2].Certificates = []*x509.Certificate{
			certificate("c", now.Add(5*day)),
			certificate("d", now.Add(-day)),
		}
	}, []finding{
		{Info, "certificate", "m1", "expires in 20 days", "steward tls rotate leaf"},
		{Warning, "certificate", "m2", "expires in 10 days", ""},
		{
			Critical, "certificate", "m3", "expires in 5 days",
			"",
		},
		{Critical, "certificate", "m3", "has expired", ""},
	}},
	{"an expired certificate of a member that so does not answer", func(in *Input) {
		lost(in.View, 3).Answers[2].Certificates = []*x509.Certificate{certificate("c", now.Add(-day))}
	}, []finding{
		{Critical, "certificate", "m3", "has expired", "steward tls recover"},
		{Warning, "unreachable", "m3", "", ""},
		{Warning, "fault-tolerance", "", "", ""},
	}},
	{"a certificate expires while a member is down", func(in *Input) {
		lost(in.View, 3).Answers[0].Certificates = []*x509.Certificate{certificate("a", now.Add(day))}
	}, []finding{
		{Critical, "certificate", "m1", "expires", "steward tls issue"},
		{Warning, "unreachable", "m3", "", ""},
		{Warning, "fault-tolerance", "", "", ""},
	}},
	{"certificates of files", func(in *Input) {
		ca := certificate("ca", now.Add(10*day))
		ca.IsCA = true
		in.View.Shown = []*x509.Certificate{certificate("client", now.Add(day))}
		in.Certificates = []Certificate{
			{Where: "ca.crt", Leaf: ca},
			{Where: "client.crt", Leaf: in.View.Shown[0]},
			{Where: "gone.crt", Err: errors.New("no such file")},
		}
	}, []finding{
		{Warning, "certificate", "ca.crt", "authority expires in 10 days", "steward tls rotate ca"},
		{Critical, "certificate", "client.crt", "expires in 24 hours", "steward tls rotate leaf"},
		{Warning, "certificate", "gone.crt", "cannot be read", "config show"},
	}},
	{"a certificate of Kubernetes", func(in *Input) {
		in.Certificates = []Certificate{{
			Where: "/pki/kube.crt", Leaf: certificate("kube", now.Add(-day)), Foreign: true,
		}}
	}, []finding{{Critical, "certificate", "/pki/kube.crt", "has expired", "steward tls recover --kubernetes"}}},
	{"roles of this machine", func(in *Input) {
		in.Roles = check.Judge([]check.Role{
			{Name: "peer CA", Kind: check.Bundle, File: check.File{Path: "ca.crt"}},
			{Name: "gateway", Kind: check.Client, File: check.File{Path: "a.crt"}, Optional: true},
			{Name: "server", Kind: check.Plaintext, URL: "http://10.0.0.1:2379"},
		}, now)
	}, []finding{
		{Critical, "tls", "ca.crt", "does not work as peer CA", "steward tls check"},
		{Info, "tls", "a.crt", "problem as gateway", "steward tls check"},
	}},
	{"a certificate of the future", func(in *Input) {
		c := certificate("x", now.Add(300*day))
		c.NotBefore = now.Add(time.Hour)
		in.View.Answers[0].Certificates = []*x509.Certificate{c}
	}, []finding{{Critical, "certificate", "m1", "not valid yet", "clocks"}}},
	{
		"no store", func(in *Input) { in.Backup = &Backup{} },
		[]finding{{Info, "backup-not-configured", "", "no store", "--store"}},
	},
	{"the store is away", func(in *Input) {
		in.Backup = &Backup{Configured: true, Err: errors.New("no route"), Hint: hint.Plain("check the network")}
	}, []finding{{Warning, "backup-store", "", "no route", "check the network"}}},
	{
		"a newer history", func(in *Input) { in.Backup.Newer = errors.New("origin/2") },
		[]finding{{Critical, "backup-store", "", "origin/2", "install the newest version"}},
	},
	{
		"a newer policy", func(in *Input) { in.Backup.NewerForPrunes = errors.New("policy/2") },
		[]finding{{Warning, "backup-store", "", "policy/2", "install the newest version"}},
	},
	{
		"no backup", func(in *Input) { in.Backup = &Backup{Configured: true, Store: "s3://b/p"} },
		[]finding{{Critical, "backup-none", "", "s3://b/p", "backup create"}},
	},
	{
		"an old backup", func(in *Input) { in.Backup.Newest = now.Add(-13 * time.Hour) },
		[]finding{{Warning, "backup-old", "", "13 hours old", "stewardd"}},
	},
	{
		"a very old backup", func(in *Input) { in.Backup.Newest = now.Add(-3 * day) },
		[]finding{{Critical, "backup-old", "", "3 days old", "stewardd"}},
	},
	{
		"nothing is recorded", func(in *Input) { in.Backup.Through = time.Time{} },
		[]finding{{Warning, "record-lag", "", "nothing is recorded", "stewardd"}},
	},
	{
		"recording lags", func(in *Input) { in.Backup.Through = now.Add(-time.Hour) },
		[]finding{{Warning, "record-lag", "", "60 minutes ago", "stewardd"}},
	},
	{
		"a gap", func(in *Input) { in.Backup.Gaps = []Gap{{Text: "revisions 5 to 9"}} },
		[]finding{{Info, "record-gap", "", "revisions 5 to 9", "backup list"}},
	},
	{
		"an open gap", func(in *Input) { in.Backup.Gaps = []Gap{{Text: "revisions from 5 on", Open: true}} },
		[]finding{{Warning, "record-gap", "", "from 5 on", "backup create"}},
	},
	{
		"never verified", func(in *Input) { in.Backup.Verified = time.Time{} },
		[]finding{{Warning, "verify-old", "", "ever verified", "backup verify"}},
	},
	{
		"verified long ago", func(in *Input) { in.Backup.Verified = now.Add(-5 * day) },
		[]finding{{Warning, "verify-old", "", "5 days old", "backup verify"}},
	},
	{"a peer URL that nobody reaches", func(in *Input) {
		for i := range in.View.Answers {
			in.View.Answers[i].PeerAsked = true
		}
		in.View.Answers[2].PeerErr = errors.New("connection refused")
	}, []finding{{
		Warning, "peer-unreachable", "m3", "connection refused",
		"steward member update m3 https://ADDRESS:2380",
	}}},
	{"copies", func(in *Input) {
		in.Copies = []Copy{
			{Name: "a", Waiting: 1, Since: now.Add(-time.Hour), Limit: 2 * time.Hour},
			{Name: "b", Waiting: 7, Since: now.Add(-3 * time.Hour), Limit: 2 * time.Hour},
			{Name: "c", Err: errors.New("connection refused")},
			{Name: "d", Limit: 2 * time.Hour},
		}
	}, []finding{
		{Warning, "copy-store", "", "connection refused", "steward backup list --store c"},
		{Warning, "copy-lag", "", "copy b is 3 hours behind", "steward backup copy --to b"},
	}},
	{"a copy has another repository", func(in *Input) {
		in.Copies = []Copy{{Name: "a", Err: fail.Refused(errors.New("not a copy"), "copy to an empty location")}}
	}, []finding{{Warning, "copy-store", "", "not a copy", "copy to an empty location"}}},
	{"a job fails on one master", func(in *Input) {
		in.Jobs = []FailingJob{{
			Host: "m2", Job: "snapshot", Since: now, Reason: "permission",
			Error: "mkdir spool",
		}}
	}, []finding{{Warning, "job-failing", "m2", "mkdir spool", "who owns"}}},
	{
		"damage was found", func(in *Input) {
			in.Backup.VerifiedOK, in.Backup.VerifyProblem = false,
				"block 3"
		},
		[]finding{{Critical, "verify-failed", "", "block 3", "verify --all"}},
	},
	{
		"a pause",
		func(in *Input) { in.Backup.PausedUntil, in.Backup.PausedWhy = in.Now.Add(time.Hour), "disks" },
		[]finding{{Info, "paused", "", "disks", "pause --end"}},
	},
	{
		"a plan that runs", withPlan("member-add", 14*time.Minute),
		[]finding{{Info, "plan-open", "", "is unfinished", "plan status member-add-0123456789abcdef"}},
	},
	{
		"an abandoned restore", withPlan("restore", 15*time.Minute),
		[]finding{{Warning, "plan-open", "", "no progress for 15 minutes", "steward restore rollback"}},
	},
	{"a current standby", func(in *Input) { in.Standby = &Standby{Updated: now.Add(-time.Minute)} }, nil},
	{
		"a stale standby",
		func(in *Input) { in.Standby = &Standby{Updated: now.Add(-time.Hour), Problem: "no space"} },
		[]finding{{Warning, "standby-stale", "", "no space", "journalctl"}},
	},
	{
		"a diverged standby", func(in *Input) { in.Standby = &Standby{Divergence: "two hashes"} },
		[]finding{{Critical, "standby-diverged", "", "two hashes", "steward backup create"}},
	},
	{
		"a failed drill",
		func(in *Input) { in.Backup.Rehearsal = Rehearsal{Proven: now, Failure: "block 3"} },
		[]finding{{Critical, "drill-failed", "", "block 3", "steward drill"}},
	},
	{"a recent drill and check", func(in *Input) {
		in.Backup.Rehearsal = Rehearsal{Proven: now.Add(-89 * day), IdentitySince: now.Add(-89 * day)}
	}, nil},
	{"a missed drill", func(in *Input) {
		in.Backup.Rehearsal = Rehearsal{Proven: now.Add(-15 * day), MaxAge: 14 * day}
	}, []finding{{Warning, "drill-old", "", "15 days old", "steward drill"}}},
	{"reminders", func(in *Input) {
		old := now.Add(-91 * day)
		in.Backup.Rehearsal = Rehearsal{Proven: old, IdentitySince: old, IdentityOnMaster: true}
	}, []finding{
		{Info, "drill-old", "", "91 days old", "steward drill"},
		{Info, "identity-unchecked", "", "never checked", "steward identity check"},
		{Info, "identity-on-master", "", "allow_identity_on_master", "another machine"},
	}},
	{
		"a break that cannot be seen", func(in *Input) { in.Backup.Unchecked = "no readable manifest" },
		[]finding{{Warning, "history-unchecked", "", "no readable manifest", "create --adopt"}},
	},
	{
		"a break", func(in *Input) { in.Backup.Breaks = []string{"from 450 to 348"} },
		[]finding{{Critical, HistoryBreak, "", "from 450 to 348", "steward restore plan"}},
	},
	{
		"a break by a member that started empty",
		func(in *Input) { in.Backup.Breaks, in.View.Answers[2].ClusterID = []string{"another ID"}, 0xd },
		[]finding{
			{Critical, "cluster-differs", "m3", "", "steward member replace m3"},
			{Critical, HistoryBreak, "", "another ID", "before any restore"},
			{Warning, "fault-tolerance", "", "", ""},
		},
	},
	{
		"a stray etcd", func(in *Input) { in.Backup.Breaks, in.Backup.Stray = []string{"another ID"}, "m1" },
		[]finding{{Critical, HistoryBreak, "", "the etcd on m1", "stop that etcd"}},
	},
	{
		"a restored etcd", func(in *Input) {
			in.Backup.Breaks, in.Backup.Stray, in.Backup.Restored = []string{"went back"}, "m3", true
		},
		[]finding{{Critical, HistoryBreak, "", "that m3 reaches", "on purpose: steward backup create --adopt"}},
	},
	{
		"no retention", func(in *Input) { in.Backup.Unpruned, in.Backup.UnprunedNext = "denied", hint.Plain("allow it") },
		[]finding{{Warning, "retention", "", "denied", "allow it"}},
	},
	{
		"unsigned", func(in *Input) { in.Backup.Refusal = &Refusal{Unsigned, "backup 01ID"} },
		[]finding{{Warning, "signature", "", "would refuse", "trust adopt"}},
	},
	{
		"keys of the v2 API", func(in *Input) { in.View.Answers[1].V2Keys = true },
		[]finding{{Warning, "v2-keys", "", "served by m2", "v3 API"}},
	},
	{"right after setup", justSetUp(time.Second), []finding{{Info, "verify-old", "", "scheduled", "restore role"}}},
	{"days after setup", justSetUp(3 * day), []finding{
		{Warning, "verify-old", "", "ever verified", ""}, {Warning, "record-lag", "", "nothing is recorded", ""},
	}},
	{"a listing that is minutes old", func(in *Input) {
		in.Backup.Read, in.Backup.Through = now.Add(-5*time.Minute), now.Add(-6*time.Minute)
	}, nil},
	{"damage that a verified backup follows", func(in *Input) {
		in.Backup.DamagedLog = []DamagedRange{{First: 5, Last: 9, Found: now}}
	}, []finding{{Warning, BackupDamaged, "", "revisions 5 to 9", "verify --all"}}},
	{"one master of three is set up", func(in *Input) {
		in.Backup.Daemons = []Daemon{{Host: "M1.example.org", At: now, Snapshots: true}, {Host: "vault", At: now}}
		in.Backup.Kits = []string{"gone", "m1", "m20"}
	}, []finding{
		{Info, "daemon-none", "", "runs on m2, m3", "setup --join"}, {Info, "kit-none", "", "of m2, m3:", "kit"},
	}},
	{"stopped daemons", func(in *Input) {
		in.Backup.WithoutDaemon, in.Backup.Daemons = "m1", []Daemon{{Host: "m2", At: now.Add(-4 * time.Hour)}}
	}, []finding{
		{Warning, "daemon-none", "", "this master", "setup --join"}, {Warning, "daemon-silent", "", "on m2", ""},
	}},
	{"a removed daemon", func(in *Input) { in.Backup.Daemons = []Daemon{{Host: "m9", At: now.Add(-2 * day)}} }, nil},
	{"choices of a master", func(in *Input) {
		in.Backup.CAKeys, in.Backup.SharedWith = []string{"/pki/ca.key"}, "/var/lib/etcd"
	}, []finding{
		{Info, "kit-ca-keys", "", "/pki/ca.key", "--ca-keys"}, {Info, StoreShared, "", "/var/lib/etcd", "copies"},
	}},
	{"a second etcd without backups", func(in *Input) {
		in.Backup.Unprotected = []string{"etcd-events"}
	}, []finding{{Info, "etcd-unprotected", "", "no configured cluster", "steward health --etcd etcd-events"}}},
	{"keys of the example", func(in *Input) {
		in.Backup.ExampleKeys = []string{"trust.hosts"}
	}, []finding{{Warning, "example-keys", "", "trust.hosts", "systemctl reload stewardd"}}},
	{"kubespray's CA without its key", func(in *Input) {
		in.InstallerKey = "/ssl/ca-key.pem"
	}, []finding{{Info, "installer-ca-key", "", "/ssl/ca-key.pem", "the key of etcd's CA"}}},
	{"a layout that a restore refuses", func(in *Input) {
		in.Unrestorable = errors.New("the WAL directory is a mount point")
	}, []finding{{Info, "restore-refused", "", "mount point", "steward config show"}}},
	{"the first store does not continue a copy", func(in *Input) {
		in.Copies = []Copy{{Name: "a", Err: errors.New("unrelated"), Break: "the revision went backwards"}}
	}, []finding{{Critical, HistoryBreak, "", "went backwards", "steward restore plan --store a"}}},
	{"a log of two histories", func(in *Input) {
		in.Backup.DamagedLog = []DamagedRange{{First: 5, Last: 1 << 40, Found: now, Disagrees: true}}
	}, []finding{{Critical, BackupDamaged, "", "disagrees with etcd's data", "backup create"}}},
	{
		"an emptied store", func(in *Input) { in.Backup.Lost = "backup 01A" },
		[]finding{{Critical, BackupLost, "", "backup 01A", "create --adopt"}},
	},
	{"a loss at a break", func(in *Input) { in.Backup.Lost, in.Backup.Breaks = "01A", []string{"cut"} }, []finding{
		{Critical, HistoryBreak, "", "cut", "restore plan"}, {Critical, BackupLost, "", "01A", "decide about the break"},
	}},
	{
		"deleted keys", func(in *Input) { in.Backup.Drop = &KeyDrop{"00000000000000aa-1", 301, 300, 12} },
		[]finding{{Info, "keys-dropped", "", "from 300 to 12", "--to-revision 301"}},
	},
	{
		"changes in the spool", func(in *Input) { in.Backup.Spooled = "up to revision 5" },
		[]finding{{Warning, "record-spooled", "", "revision 5", "start stewardd"}},
	},
	{
		"a key off the roster", func(in *Input) { in.Backup.UntrustedKey = &UntrustedKey{Host: "m1", Key: "K", Roster: true} },
		[]finding{{Warning, "key-untrusted", "", "m1 K", "setup --join"}},
	},
	{
		"a key off the list", func(in *Input) { in.Backup.UntrustedKey = &UntrustedKey{Host: "m1", Key: "K", List: true} },
		[]finding{{Warning, "key-untrusted", "", "m1 K", "trust add m1 K"}},
	},
	{
		"a revoked key", func(in *Input) {
			refusal := fail.Refused(errors.New("revoked"), "rename the file")
			in.Backup.UntrustedKey = &UntrustedKey{Host: "m1", Revoked: refusal}
		},
		[]finding{{Warning, "key-untrusted", "", "is revoked", "rename the file"}},
	},
	{
		"unverified revocations", func(in *Input) { in.Backup.Unverified = []string{"one", "two"} },
		[]finding{{Warning, "revocation-unverified", "", "one; and 1 more", "trust list"}},
	},
	{"an identity that setup has just written", func(in *Input) {
		in.Backup.Rehearsal = Rehearsal{IdentityLeft: "/root/id", IdentityWritten: now.Add(-23 * time.Hour)}
	}, []finding{{Info, "identity-on-master", "", "/root/id", "rm /root/id"}}},
	{"an identity that nobody has moved", func(in *Input) {
		in.Backup.Rehearsal = Rehearsal{IdentityLeft: "/root/id", IdentityWritten: now.Add(-day)}
	}, []finding{{Warning, "identity-on-master", "", "/root/id", "rm /root/id"}}},
	{
		"a roster without pins", func(in *Input) { in.Backup.Unpinned = true },
		[]finding{{Info, "keys-unpinned", "", "trust.hosts", "setup --pin"}},
	},
	{
		"a master without a kit", func(in *Input) { in.Backup.WithoutKit = "node1" },
		[]finding{{Info, "kit-none", "", "no kit of node1", "backup kit"}},
	},
	{"one policy", func(in *Input) { in.Backup.Upkeep.Policies = []string{"m1, m2: daily 7"} }, nil},
	{
		"two policies", func(in *Input) { in.Backup.Upkeep.Policies = []string{"m1: daily 90", "m2: daily 7"} },
		[]finding{{Warning, "retention-differs", "", "m1: daily 90; m2: daily 7", "same retention"}},
	},
	{"all masters notify", senders(sender{Host: "m1", Notifies: true}, sender{Host: "m2", Notifies: true}), nil},
	{"the others publish nothing", senders(sender{Host: "m1", Notifies: true, Pings: true}), nil},
	{
		"a silent master has been replaced", senders(sender{Host: "m0"}, sender{Host: "m1", Pings: true},
			sender{Host: "m2", Pings: true}, sender{Host: "m3", Pings: true}), nil,
	},
	{
		"a silent master", senders(sender{Host: "m1", Notifies: true, Pings: true}, sender{Host: "m2", Pings: true}),
		[]finding{{Warning, "notify-differs", "", "notifications come from m1", "same notify-urls in /etc"}},
	},
	{
		"a master without pings", senders(sender{Host: "node1"}, sender{Host: "node2", Pings: true}),
		[]finding{{Warning, "notify-differs", "", "pings come from node2", "same ping-url in /etc"}},
	},
	{"a rename", renamed(true), []finding{{Warning, "cluster-renamed", "", "s3://b/main", "setup --join"}}},
	{"a rename after setup", renamed(false), []finding{{Info, "cluster-renamed", "", "s3://b/main", "setup --card"}}},
	{"a token for a year", withToken("", 365*day), nil},
	{"a token for 30 days", withToken("", 30*day), []finding{{Info, "token-expires", "", "until", "in /token"}}},
	{"a token for 14 days", withToken("", 14*day), []finding{{Warning, "token-expires", "", "until", "in /token"}}},
	{"a copy's old token", withToken("a", -day), []finding{{Warning, "token-expires", "", "until", "in /token"}}},
	{
		"an unused credential", func(in *Input) { in.Backup.Credentials.Unused = []string{"copy-ca"} },
		[]finding{{Info, "credential-unused", "", "copy-ca", "remove"}},
	},
}

func withToken(ofCopy string, left time.Duration) func(*Input) {
	return func(in *Input) {
		in.Backup.Credentials.Tokens = []config.SASToken{{Copy: ofCopy, File: "/token", End: now.Add(left)}}
	}
}

func renamed(needsSetup bool) func(*Input) {
	return func(in *Input) {
		in.Backup.Upkeep.Rename = &ClusterRename{Name: "main", Repository: "s3://b/main", NeedsSetup: needsSetup}
	}
}

// withPlan adds an open plan that was made a day ago, and has last changed some time ago.
func withPlan(kind string, idle time.Duration) func(*Input) {
	return func(in *Input) {
		in.Backup.Upkeep.Plan = &plan.Status{
			ID: kind + "-0123456789abcdef", Kind: kind, Title: "change it", Phase: plan.Open,
			Made: now.Add(-24 * time.Hour), Changed: now.Add(-idle),
		}
	}
}

type sender = MessageSender

func senders(all ...sender) func(*Input) {
	return func(in *Input) { in.Backup.Upkeep.Senders = all }
}
