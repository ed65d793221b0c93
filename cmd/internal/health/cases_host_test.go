package health

import (
	"time"

	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/probe"
)

// hostCases are of alarms, sizes, versions and hosts.
var hostCases = []judgeCase{
	{
		"old data", func(in *Input) { keeping(in, host.OldData, 8*day) },
		[]finding{{Info, SetAside, "", "/kept can go now", "rm -r /kept"}},
	},
	{
		"NOSPACE", func(in *Input) {
			in.View.Answers[0].Alarms = []probe.Alarm{{
				Member: 2,
				Kind:   "NOSPACE",
			}}
		},
		[]finding{{Critical, AlarmNoSpace, "m2", "refuses writes", "steward nospace"}},
	},
	{
		"CORRUPT", func(in *Input) {
			in.View.Answers[0].Alarms = []probe.Alarm{{
				Member: 2,
				Kind:   "CORRUPT",
			}}
		},
		[]finding{{Critical, AlarmCorrupt, "m2", "corrupt", "alarm disarm"}},
	},
	{"CORRUPT, and it is", func(in *Input) {
		in.View.Answers[0].Alarms = []probe.Alarm{{Member: 2, Kind: "CORRUPT"}}
		in.View.Answers[1].Hash = &probe.Hash{Revision: 900, Compact: 800, Sum: 8}
	}, []finding{
		{Critical, Divergence, "", "different data", "member replace m2"},
		{Critical, AlarmCorrupt, "m2", "corrupt", "member replace m2"},
	}},
	{
		"forced",
		func(in *Input) {
			in.Forced = []host.Forced{{Name: "etcd", Source: "/etc/etcd.env", Running: true}}
		},
		[]finding{{Critical, "force-new-cluster", "etcd", "/etc/etcd.env", "; then restart this etcd"}},
	},
	{
		"earlier data",
		func(in *Input) {
			in.Examined = host.Examined{Doubt: &host.Cause{Text: "etcd.bak has data", Remedy: hint.List("bring it back")}}
		},
		[]finding{{Critical, "began-empty", "", "etcd.bak", "bring it back"}},
	},
	{
		"an etcd that keeps ending",
		func(in *Input) {
			in.Examined.Member = "m1"
			in.Examined.Faults = []host.Cause{
				{Text: "it has ended twice", Output: "exit code 137", Remedy: hint.List("raise the limit")},
			}
		},
		[]finding{{Warning, "member-fault", "m1", "exit code 137", "raise the limit"}},
	},
	{
		"a crashing API server",
		func(in *Input) {
			in.Examined.ControlPlane = &host.Cause{Text: "it crashes", Output: "no file", Remedy: hint.List("mount it")}
		},
		[]finding{{Warning, "control-plane", "", "no file", "mount it"}},
	},
	{
		"forced by a unit",
		func(in *Input) {
			in.Forced = []host.Forced{{Name: "etcd", Unit: "etcd.service", Source: "/etc/u", Running: true}}
		},
		[]finding{{
			Critical, "force-new-cluster", "etcd", "/etc/u",
			"/etc/u; then systemctl daemon-reload && systemctl restart etcd.service",
		}},
	},
	{
		"forced by a unit that was corrected since",
		func(in *Input) {
			in.Forced = []host.Forced{{Name: "etcd", Unit: "etcd.service", Running: true}}
		},
		[]finding{{
			Critical, "force-new-cluster", "etcd", "running process",
			"systemctl daemon-reload && systemctl restart etcd.service",
		}},
	},
	{
		"forced by a unit at its next start",
		func(in *Input) {
			in.Forced = []host.Forced{{Name: "etcd", Unit: "etcd.service", Source: "/etc/u"}}
		},
		[]finding{{Critical, "force-new-cluster", "etcd", "/etc/u", "; then systemctl daemon-reload"}},
	},
	{
		"another alarm", func(in *Input) { in.View.Answers[0].Alarms = []probe.Alarm{{Kind: "NEW"}} },
		[]finding{{Critical, "alarm-other", "", "NEW", "alarm list"}},
	},
	{"an alarm of a member that is gone", func(in *Input) {
		in.View.Answers[0].Alarms, in.View.Answers[1].Alarms = []probe.Alarm{{Member: 77, Kind: "NOSPACE"}},
			[]probe.Alarm{{Member: 77, Kind: "NOSPACE"}}
	}, []finding{{Warning, "alarm-of-gone-member", "000000000000004d", "NOSPACE", "alarm disarm"}}},
	{"near the quota, with history", func(in *Input) {
		in.View.Answers[1].DBSize, in.View.Answers[1].DBInUse = 1750<<20, 1600<<20
		in.View.Answers[1].Hash = &probe.Hash{Revision: 900, Compact: 700, Sum: 7}
	}, []finding{{Warning, "quota", "m2", "85 %", "steward compact --keep 100; steward defrag; if"}}},
	{"near the quota, with free pages", func(in *Input) {
		in.View.Answers[1].DBSize, in.View.Answers[1].DBInUse = 1750<<20, 1400<<20
	}, []finding{{Warning, "quota", "m2", "85 %", "steward defrag; if"}}},
	{"at the quota, with nothing to remove", func(in *Input) {
		in.View.Answers[1].DBSize, in.View.Answers[1].DBInUse = 2000<<20, 1900<<20
	}, []finding{{Critical, "quota", "m2", "98 %", "delete keys"}}},
	{"no quota is known", func(in *Input) {
		in.View.Answers[1].DBSize, in.View.Answers[1].DBInUse, in.View.Answers[1].Quota = 2000<<20, 1900<<20,
			0
	}, nil},
	{"it grows", func(in *Input) {
		in.History = seen(at(30*time.Minute, well(3), func(v *probe.View) { v.Answers[1].DBSize = 20 << 20 }))
	}, []finding{{Warning, "growth", "m2", "33 hours", "delete keys"}}},
	{"it grows fast", func(in *Input) {
		in.History = seen(at(10*time.Minute, well(3), func(v *probe.View) { v.Answers[1].DBSize = 20 << 20 }))
		in.View.Answers[1].DBSize, in.View.Answers[1].DBInUse = 1200<<20, 1100<<20
	}, []finding{{Critical, "growth", "m2", "7 minutes", "delete keys"}}},
	{"it fills after a restore", growsAfterRestore(20*time.Minute, 1), nil},
	{"it grows after two compactions", growsAfterRestore(20*time.Minute, 2), []finding{{Critical, "growth", "m2", "", ""}}},
	{"it grows an hour after a restore", growsAfterRestore(2*time.Hour, 0), []finding{{Critical, "growth", "m2", "", ""}}},
	{"fragments", func(in *Input) {
		in.View.Answers[1].DBSize, in.View.Answers[1].DBInUse = 400<<20,
			100<<20
	}, []finding{{Warning, "fragmentation", "m2", "75 % of 400 MiB", "steward defrag"}}},
	{"fragments of little", func(in *Input) {
		in.View.Answers[1].DBSize, in.View.Answers[1].DBInUse = 90<<20,
			10<<20
	}, nil},
	{
		"patch versions", func(in *Input) { in.View.Answers[1].Version = "3.6.15" },
		[]finding{{Info, "version-skew", "", "3.6.15: m2; 3.6.16: m1, m3", "leader last"}},
	},
	{
		"mid-upgrade", func(in *Input) { in.View.Answers[1].Version = "3.7.3" },
		[]finding{{Warning, "version-skew", "", "mid-upgrade", "finish"}},
	},
	{
		"versions that do not fit", func(in *Input) { in.View.Answers[1].Version = "3.4.37" },
		[]finding{
			{Critical, "version-skew", "", "do not work together", "one minor"},
			{Warning, "version-old", "", "m2", "upgrade"},
		},
	},
	{"a corrupting version", func(in *Input) {
		for i := range in.View.Answers {
			in.View.Answers[i].Version = "3.5.2"
		}
	}, []finding{{Critical, "version-bug", "", "13766", "3.5.3"}}},
	{
		"versions with bugs", func(in *Input) { in.View.Answers[1].Version = "3.6.4" },
		[]finding{{Warning, "version-bug", "", "20650", "3.6.5"}, {Info, "version-skew", "", "", ""}},
	},
	{
		"a downgrade", func(in *Input) { in.View.Answers[1].Downgrade = "3.5.0" },
		[]finding{{Info, "downgrade", "m2", "3.5.0", "downgrade cancel"}},
	},
	{"no version", func(in *Input) { in.View.Answers[1].Version = "built by hand" }, nil},
	{
		"a slow log", func(in *Input) { in.View.Answers[1].Metrics.Fsync = withDisk(10000, 500) },
		[]finding{{Critical, "slow-fsync", "m2", "since 2026-06-30", "SSD"}},
	},
	{"a log that is slow now", func(in *Input) {
		in.History = seen(at(10*time.Minute, well(3),
			func(v *probe.View) { v.Answers[1].Metrics.Fsync = withDisk(1e6, 0) }))
		in.View.Answers[1].Metrics.Fsync = withDisk(1e6+500, 50)
	}, []finding{{Critical, "slow-fsync", "m2", "of 550, recently", ""}}},
	{"a log that was slow once", func(in *Input) {
		in.History = seen(at(10*time.Minute, well(3),
			func(v *probe.View) { v.Answers[1].Metrics.Fsync = withDisk(1000, 500) }))
		in.View.Answers[1].Metrics.Fsync = withDisk(2000, 500)
	}, nil},
	{
		"a slow database", func(in *Input) { in.View.Answers[1].Metrics.Commit = withDisk(10000, 500) },
		[]finding{{Warning, "slow-commit", "m2", "commit latency", "SSD"}},
	},
	{
		"a clock", func(in *Input) { in.View.Answers[1].Clock = -10 * time.Second },
		[]finding{{Warning, "clock", "m2", "10.0 s behind", "timedatectl"}},
	},
	{"our clock", func(in *Input) {
		for i := range in.View.Answers {
			in.View.Answers[i].Clock = time.Minute
		}
	}, []finding{{Warning, "clock", "", "theirs is 60.0 s ahead", "here"}}},
}

func growsAfterRestore(ago time.Duration, compactions uint64) func(*Input) {
	restored := func(v *probe.View) {
		for i := range v.Answers {
			a := &v.Answers[i]
			a.Revision, a.After.Revision = a.Revision+1e9, a.After.Revision+1e9
			a.Metrics = &probe.Metrics{Started: now.Add(-ago)}
			a.Metrics.Compactions.Requested = compactions
		}
	}
	return func(in *Input) {
		restored(in.View)
		in.History = seen(at(10*time.Minute, well(3), restored))
		in.View.Answers[1].DBSize, in.View.Answers[1].DBInUse = 1200<<20, 1100<<20
	}
}
