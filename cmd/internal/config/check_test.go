package config

import (
	"strings"
	"testing"

	"etcd-steward/internal/fail"
)

// TestErrors: every error names the line and has the exit code of wrong usage.
func TestErrors(t *testing.T) {
	two := "clusters:\n- name: a\n  endpoints: ['https://a:2379']\n- name: b\n  endpoints: " +
		"['https://b:2379']\n"
	for _, c := range []struct{ name, text, want string }{
		{
			"unknown", "store: s3://b\nencryption:\n  recipient: x\n",
			`3: unknown field "recipient" in encryption (did you mean "recipients"?)`,
		},
		{"unknown at the top", "stroe: s3://b\n", `1: unknown field "stroe" (did you mean "store"?)`},
		{
			"unknown, nothing near", "encryption: {quux: 1}\n",
			`1: unknown field "quux" in encryption: want one of identity_file, none, recipients, recipients_file`,
		},
		{
			"unknown in a cluster", two + "  snapshot: {shedule: x}\n",
			`6: unknown field "shedule" in snapshot (did you mean "schedule"?)`,
		},
		{
			"unknown beside a name", "clusters:\n- naem: a\n",
			`2: unknown field "naem" in clusters (did you mean "name"?)`,
		},
		{
			"compact without an identity", "clusters:\n- snapshot:\n    compact: '@daily'\n",
			`3: clusters[0].snapshot.compact: requires encryption.identity_file, to decrypt backups`,
		},
		{
			"changes without snapshots",
			"clusters:\n- snapshot: {schedule: never}\n  changes:\n    enabled: true\n",
			`4: clusters[0].changes.enabled: requires snapshot.schedule: changes cannot be restored without a snapshot`,
		},
		{
			"health interval", "clusters:\n- health: {interval: 100ms}\n",
			`2: clusters[0].health.interval: 100ms is not between 1s and 10m`,
		},
		{
			"health compare", "clusters:\n- health: {interval: 1m, compare: 30s}\n",
			`2: clusters[0].health.compare: compare (30s) is shorter than interval (1m)`,
		},
		{
			"health unknown", "clusters:\n- health: {every: 1m}\n",
			`2: unknown field "every" in health: want one of compare, enabled, interval`,
		},
		{
			"flush", "clusters:\n- changes: {flush: 100ms}\n",
			`2: clusters[0].changes.flush: 100ms is not between 1s and 1h`,
		},
		{
			"size without a unit", "clusters:\n- changes: {segment: 8}\n",
			`2: clusters[0].changes.segment: invalid size "8": want for example 64KiB, 8MiB or 1GiB`,
		},
		{
			"size of another unit", "clusters:\n- changes: {segment: 8MX}\n",
			`2: clusters[0].changes.segment: invalid size "8MX": want for example 64KiB, 8MiB or 1GiB`,
		},
		{
			"segment", "clusters:\n- changes: {segment: 1GiB}\n",
			`2: clusters[0].changes.segment: 1GiB is not between 64KiB and 64MiB`,
		},
		{
			"spool", "clusters:\n- changes:\n    segment: 64MiB\n    spool: 100MiB\n",
			`4: clusters[0].changes.spool: a spool of 100MiB cannot hold two segments of 64MiB`,
		},
		{
			"kit", "clusters:\n- kit: {paths: [/srv/x, etc]}\n",
			`2: clusters[0].kit.paths: "etc" is not an absolute path below /`,
		},
		{
			"twice", "store: s3://a\nlisten: :1\nstore: s3://b\n",
			`3: duplicate field "store", first on line 1`,
		},
		{"empty", "store:\nlisten: :1\n", `1: store is empty: set a value or remove the field`},
		{"empty text", "listen: ''\n", `1: listen is empty: set a value or remove the field`},
		{
			"empty list", "encryption: {recipients: []}\n",
			`1: encryption.recipients must be a list of at least one value: [a, b]`,
		},
		{
			"no list", "clusters:\n  name: a\n",
			`2: clusters must be a list of at least one block, each beginning with a dash`,
		},
		{
			"no block", "encryption: none\n",
			`1: encryption must be a block with the fields recipients, recipients_file, identity_file, none`,
		},
		{"no word", "store: [a]\n", `1: store must be one value`},
		{"a list for a name", "? [a]\n: b\n", `1: the file has a field without a name`},
		{"no name for a field", "log:\n  '': x\n", `2: log has a field without a name`},
		{"merged", "log: {<<: {level: info}}\n", `1: unknown field "<<" in log: want one of format, level`},
		{"anchor", "store: &a s3://b\n", `1: store: anchors and aliases are not supported`},
		{
			"second document", "store: s3://b\n---\nlisten: :1\n",
			`2: second YAML document: only one is allowed`,
		},
		{"syntax", "store: s3://b\nlog: {level: info\n", `2: did not find expected ',' or '}'`},
		{
			"unquoted", "clusters:\n- verify:\n    schedule: @daily\n",
			`3: found character that cannot start any token (quote a value that begins with @ or with *: "@daily")`,
		},
		{
			"unquoted star", "clusters:\n- verify:\n    schedule: */30 * * * *\n",
			`3: did not find expected alphabetic or numeric character (quote a value that begins with @ or with *: "@daily")`,
		},
		{
			"a key for its file", "encryption: {identity_file: AGE-SECRET-KEY-1" + strings.Repeat("Q", 58) + "}",
			`1: encryption.identity_file: a secret key was passed instead of the name of its file`,
		},
		{
			"tab", "log:\n\tlevel: info\n",
			`2: found character that cannot start any token (indent with spaces, not tabs)`,
		},
		{
			"not true", "s3: {path_style: maybe}\nstore: s3://b\n",
			`1: s3.path_style: "maybe" is not true or false`,
		},
		{
			"no number", "clusters:\n- retention: {daily: many}\n",
			`2: clusters[0].retention.daily: "many" is not an integer`,
		},
		{
			"no unit", "clusters:\n- dial_timeout: 5\n",
			`2: clusters[0].dial_timeout: invalid duration "5": want for example 90s, 6h, 7d or 2w`,
		},
		{
			"duration", "clusters:\n- snapshot:\n    stall_timeout: 2d\n",
			`3: clusters[0].snapshot.stall_timeout: 2d is not between 1s and 1h`,
		},

		{
			"store scheme", "store: gs://b\n",
			`1: store: "gs://b": want s3://bucket/prefix, az://container/prefix, or the absolute path of a directory`,
		},
		{
			"store directory", "store: file://var/x\n",
			`1: store: "file://var/x": want s3://bucket/prefix, az://container/prefix, or the absolute path of a directory`,
		},
		{
			"store credentials", "store: s3://key:secret@b\n",
			`1: store: credentials, queries and fragments are not allowed: want s3://bucket/prefix, az://container/prefix, or the absolute path of a directory`,
		},
		{
			"lock in a directory", "store: file:///x\ns3:\n  object_lock: {mode: governance, days: 30}\n",
			`3: s3.object_lock.mode: directories do not support Object Lock`,
		},
		{
			"s3 for a directory", "store: file:///x\ns3:\n  region: eu\n",
			`2: s3: not applicable: the store is the directory file:///x`,
		},
		{
			"lock mode", "s3:\n  object_lock:\n    mode: strict\n    days: 3\n",
			`3: s3.object_lock.mode: "strict" is not one of governance, compliance`,
		},
		{
			"lock without days", "s3:\n  object_lock:\n    mode: governance\n",
			`3: s3.object_lock.mode: days and mode must be set together`,
		},
		{
			"lock without mode", "s3:\n  object_lock:\n    days: 3\n",
			`3: s3.object_lock.days: days and mode must be set together`,
		},
		{
			"lock for ever", "s3:\n  object_lock: {mode: compliance, days: 99999}\n",
			`2: s3.object_lock.days: 99999 is not between 1 and 36500`,
		},
		{
			"endpoint", "s3: {endpoint: s3.example.org/bucket}\n",
			`1: s3.endpoint: want a URL such as https://s3.example.org, without credentials`,
		},
		{
			"ca for http", "s3:\n  endpoint: http://s\n  ca_file: /ca\n",
			`3: s3.ca_file: not applicable to a plain http endpoint`,
		},
		{
			"half a key", "s3:\n  region: r\n  secret_access_key_file: /k\n",
			`3: s3.secret_access_key_file: access_key_id_file and secret_access_key_file must be set together`,
		},
		{
			"token alone", "s3:\n  session_token_file: /k\n",
			`2: s3.session_token_file: requires access_key_id_file and secret_access_key_file`,
		},
		{
			"profile and key", "s3:\n  profile: p\n  access_key_id_file: /a\n  secret_access_key_file: /s\n",
			`2: s3.profile: cannot be combined with access_key_id_file`,
		},

		{
			"none and recipients", "encryption:\n  recipients: [" + recipient + "]\n  none: true\n",
			`3: encryption.none: cannot be combined with recipients`,
		},
		{
			"none and a file", "encryption:\n  none: true\n  recipients_file: /r\n",
			`2: encryption.none: cannot be combined with recipients`,
		},
		{
			"no key", "encryption:\n  recipients: [age1nonsense]\n",
			`2: encryption.recipients: recipient 1: "age1nonsense" is not an age public key: malformed recipient "age1nonsense": invalid character data part: s[1]=111`,
		},

		{
			"same name", two + "- name: a\n  endpoints: ['https://c:2379']\n",
			`6: clusters[2].name: duplicate name "a"`,
		},
		{
			"no name", "clusters:\n- endpoints: ['https://a:1']\n- name: b\n  endpoints: ['https://b:1']\n",
			`2: clusters[0].name: required when there are several clusters`,
		},
		{
			"bad name", "clusters:\n- name: a/b\n",
			`2: clusters[0].name: cluster name "a/b": want 1 to 63 letters, digits, '.', '_' or '-', beginning with a letter or digit`,
		},
		{
			"no endpoints", two + "- name: c\n",
			`6: clusters[2].endpoints: required when there are several clusters`,
		},
		{
			"endpoint of etcd", "clusters:\n- name: a\n  endpoints:\n  - 127.0.0.1\n",
			`3: clusters[0].endpoints: "127.0.0.1": want a URL such as https://127.0.0.1:2379`,
		},
		{
			"mixed", "clusters:\n- endpoints: ['https://a:1', 'http://b:1']\n",
			`2: clusters[0].endpoints: http and https cannot be mixed`,
		},
		{
			"tls for http", "clusters:\n- endpoints: ['http://a:1']\n  tls: {ca: /ca}\n",
			`3: clusters[0].tls: not applicable to plain http endpoints`,
		},
		{
			"half a pair", "clusters:\n- endpoints: ['https://a:1']\n  tls:\n    cert: /c\n",
			`4: clusters[0].tls.cert: cert and key must be set together`,
		},
		{
			"no password", "clusters:\n- endpoints: ['https://a:1']\n  username: u\n",
			`3: clusters[0].username: requires password_file`,
		},
		{
			"no user", "clusters:\n- endpoints: ['https://a:1']\n  password_file: /p\n",
			`3: clusters[0].password_file: requires username`,
		},

		{
			"never fires", "clusters:\n- snapshot:\n    schedule: 0 0 30 2 *\n",
			`3: clusters[0].snapshot.schedule: schedule "0 0 30 2 *" never fires: no such date exists`,
		},
		{
			"bad cron", "clusters:\n- prune: {schedule: often}\n",
			`2: clusters[0].prune.schedule: schedule "often": expected 5 to 6 fields, found 1: [often]`,
		},
		{
			"zone", "clusters:\n- snapshot:\n    timezone: Mars/Base\n",
			`3: clusters[0].snapshot.timezone: unknown time zone "Mars/Base": want for example UTC or Europe/Berlin`,
		},
		{
			"jitter", "clusters:\n- snapshot:\n    schedule: '@every 1m'\n    jitter: 1m\n",
			`4: clusters[0].snapshot.jitter: 1m is not shorter than the interval of the schedule, 1m`,
		},
		{
			"member", "clusters:\n- snapshot: {member: leader}\n",
			`2: clusters[0].snapshot.member: "leader" is not one of any, local`,
		},
		{
			"retries", "clusters:\n- snapshot: {retries: -1}\n",
			`2: clusters[0].snapshot.retries: -1 is not between 0 and 1000`,
		},
		{
			"relative", "clusters:\n- snapshot: {spool: spool}\n",
			`2: clusters[0].snapshot.spool: "spool" is not an absolute path`,
		},
		{
			"negative", "clusters:\n- retention: {daily: -7}\n",
			`2: clusters[0].retention.daily: -7 is negative`,
		},
		{
			"nothing kept",
			"clusters:\n- name: a\n  retention: {last: 0, hourly: 0, daily: 0, weekly: 0, monthly: 0}\n",
			`3: clusters[0].retention: every rule is 0: no backup would be kept`,
		},
		{
			"deep", small + "clusters:\n- verify:\n    deep: '@weekly'\n",
			`5: clusters[0].verify.deep: requires encryption.identity_file, to decrypt backups`,
		},
		{"listen", "listen: localhost\n", `1: listen: invalid address "localhost": want host:port`},
		{"level", "log: {level: loud}\n", `1: log.level: "loud" is not one of debug, info, warn, error`},
		{"format", "log: {format: xml}\n", `1: log.format: "xml" is not one of text, json`},
	} {
		t.Run(c.name, func(t *testing.T) {
			_, err := resolve(t, c.text, Options{})
			if err == nil {
				t.Fatalf("no error, want %q", c.want)
			}
			_, got, _ := strings.Cut(err.Error(), "steward.yaml:")
			if got != c.want {
				t.Errorf("got  %s\nwant …steward.yaml:%s", err, c.want)
			}
			if code := fail.ExitCode(err); code != fail.Usage {
				t.Errorf("exit code %d, want %d", code, fail.Usage)
			}
		})
	}
}
