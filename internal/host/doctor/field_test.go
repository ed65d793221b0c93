package doctor

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf16"
)

// TestFieldLogs: logs that were found in use, of etcd from 3.3 on and of an API server, each show what ended
// them.
func TestFieldLogs(t *testing.T) {
	for file, want := range map[string]struct{ id, kind string }{
		"capnslog-freepages.log":         {"db-damaged", KindOld},
		"capnslog-idmismatch.log":        {"member-id", KindOld},
		"apiserver-klog.log":             {"etcd-unreachable", KindKubernetes},
		"zap-rejected-removed.log":       {"removed-member", ""},
		"zap-freepages-talos.log":        {"db-damaged", ""},
		"zap-revpair.log":                {"revision-missing", ""},
		"etcd37-in-35-cluster-panic.log": {"foreign-record", ""},
		"advertise-mismatch.log":         {"initial-cluster", ""},
		"begun-anew.log":                 {"cluster-begun-anew", ""},
		"bool-True.log":                  {"flags", ""},
		"dns.log":                        {"name-resolution", ""},
		"existing-unreachable.log":       {"members-unreachable", ""},
		"nocert.log":                     {"file-missing", ""},
		"walmount.log":                   {"flags", ""},
	} {
		text, err := os.ReadFile(filepath.Join("testdata", file))
		if err != nil {
			t.Fatal(err)
		}
		for how, wrap := range carriers {
			t.Run(file+" "+how, func(t *testing.T) {
				r := read(t, wrap(string(text)))
				if r.Kind != want.kind {
					t.Errorf("it is a log of %q, want %q", r.Kind, want.kind)
				}
				if len(r.Found) == 0 || r.Found[0].ID != want.id || r.Found[0].Over {
					t.Fatalf("found %v, want %s first", ids(r), want.id)
				}
				for _, f := range r.Found {
					if f.ID == UnknownID {
						t.Errorf("unknown: %s", f.Example)
					}
				}
			})
		}
	}
}

// each puts something around every line.
func each(text string, around func(line string) string) string {
	var b strings.Builder
	for line := range strings.Lines(text) {
		b.WriteString(around(strings.TrimRight(line, "\n")) + "\n")
	}
	return b.String()
}

func quote(line string) string {
	text, err := json.Marshal(line)
	if err != nil {
		panic(err)
	}
	return string(text)
}

// carriers are the ways in which a log reaches a person.
var carriers = map[string]func(string) string{
	"as it is": func(s string) string { return s },
	"journald": func(s string) string {
		return each(s, func(l string) string { return "Feb 28 03:26:52 m1 etcd[77]: " + l })
	},
	"journald, short-iso": func(s string) string {
		return each(s, func(l string) string { return "2026-02-28T03:26:52+0000 m1 etcd[77]: " + l })
	},
	"journald, JSON": func(s string) string {
		return each(s, func(l string) string {
			return `{"__REALTIME_TIMESTAMP":"1772249212000000","MESSAGE":` + quote(l) + "}"
		})
	},
	"CRI": func(s string) string {
		return each(s, func(l string) string { return "2026-02-28T03:26:52.749781Z stderr F " + l })
	},
	"Docker": func(s string) string {
		return each(s, func(l string) string {
			return `{"log":` + quote(l+"\n") + `,"stream":"stderr","time":"2026-02-28T03:26:52.749781Z"}`
		})
	},
	"with times": func(s string) string {
		return each(s, func(l string) string { return "2026-02-28T03:26:52.749781Z " + l })
	},
	"docker compose": func(s string) string {
		return each(s, func(l string) string { return "etcd-1  | " + l })
	},
	"journald, export": func(s string) string {
		return each(s, func(l string) string {
			return "__REALTIME_TIMESTAMP=1772249212000000\nPRIORITY=6\nMESSAGE=" + l + "\n"
		})
	},
	"journald, bytes": func(s string) string {
		return each(s, func(l string) string {
			list := strings.Trim(strings.ReplaceAll(fmt.Sprintf("%d", []byte("\x1b[0m"+l)), " ", ","), "[]")
			return `{"__REALTIME_TIMESTAMP":"1772249212000000","MESSAGE":[` + list + "]}"
		})
	},
	"jq": func(s string) string {
		return each(s, func(l string) string {
			var b bytes.Buffer
			if json.Indent(&b, []byte(l), "", "  ") != nil {
				return l
			}
			return b.String()
		})
	},
	"journald, pretty": func(s string) string {
		return each(s, func(l string) string {
			return "{\n\t\"__REALTIME_TIMESTAMP\" : \"1772249212000000\",\n\t\"MESSAGE\" : " + quote(l) +
				"\n}"
		})
	},
	"a log shipper": func(s string) string {
		return each(s, func(l string) string {
			return `{"log":` + quote(l) +
				`,"kubernetes":{"pod_name":"etcd-m1"}}`
		})
	},
	"kubectl --prefix": func(s string) string {
		return each(s, func(l string) string { return "[pod/etcd-m1/etcd] " + l })
	},
	"PowerShell": func(s string) string {
		out := []byte("\xff\xfe")
		for _, c := range utf16.Encode([]rune(strings.ReplaceAll(s, "\n", "\r\n"))) {
			out = append(out, byte(c), byte(c>>8))
		}
		return string(out)
	},
	"Windows' ends": func(s string) string { return each(s, func(l string) string { return l + "\r" }) },
}

// TestUnknownEnds: an end that no signature describes is shown with its line, in any format.
func TestUnknownEnds(t *testing.T) {
	stack := "\n\ngoroutine 1 [running]:\nmain.main()\n\t/x/main.go:1 +0x1\n"
	for name, text := range map[string]string{
		"zap's JSON":      `{"level":"fatal","ts":"2026-02-28T03:26:52Z","caller":"a/b.go:1","msg":"the moon is full"}`,
		"spaced JSON":     `{"level": "FATAL", "msg": "the moon is full"}`,
		"zap's text":      "2026-02-28T03:26:52.749Z\tfatal\ta/b.go:1\tthe moon is full\t{}",
		"zap's in colour": "2026-02-28T03:26:52.749Z\t\x1b[31mFATAL\x1b[0m\ta/b.go:1\tthe moon is full",
		"zap's panic": `{"level":"panic","msg":"the moon is full"}` + "\npanic: the moon is full" +
			stack,
		"Go's panic":        "panic: the moon is full" + stack,
		"Go's fatal error":  "fatal error: the moon is full" + stack,
		"capnslog":          "2019-05-14 05:47:37.483099 C | etcdserver: the moon is full",
		"klog":              "F0807 11:52:29.472599       1 instance.go:282] the moon is full",
		"cut at its end":    `{"level":"fatal","ts":"2026-02-28T03:26:52Z","caller":"the moon is full`,
		"cut at its begin":  `vel":"fatal","ts":"2026-02-28T03:26:52Z","msg":"the moon is full"}`,
		"a recovered panic": "panic: the moon is full [recovered]\n\tpanic: it is again" + stack,
	} {
		for how, wrap := range carriers {
			t.Run(name+" "+how, func(t *testing.T) {
				const before = `{"level":"info","msg":"x"}` + "\n"
				r := read(t, wrap(before+text))
				if len(r.Found) != 1 || r.Found[0].ID != UnknownID ||
					!strings.Contains(r.Found[0].Example, "the moon is full") || r.Found[0].Over {
					t.Fatalf("found %+v", r.Found)
				}
				if r := read(t, wrap(before+text+"\n"+
					`{"level":"info","msg":"ready to serve client requests"}`)); !r.Found[0].Over {
					t.Errorf("etcd went on, and it is not over: %+v", r.Found)
				}
			})
		}
	}
	if r := read(t, stack); len(r.Found) != 1 || !strings.Contains(r.Found[0].Example, "goroutine 1") {
		t.Errorf("a stack alone: %+v", r.Found)
	}
}

// TestRestartLoop: an etcd that starts again and again for no reason in the log is reported; one that is
// restarted by a person is not.
func TestRestartLoop(t *testing.T) {
	run := func(minute int, end string) string {
		return fmt.Sprintf(`{"level":"info","ts":"2026-02-28T03:%02d:52Z","msg":"starting an etcd server"}`+
			"\n"+
			`{"level":"info","ts":"2026-02-28T03:%02d:53Z","msg":"serving"}`+"\n%s", minute, minute, end)
	}
	const stopped = `{"level":"info","msg":"received signal; shutting down"}` + "\n"
	for name, c := range map[string]struct {
		text string
		want bool
	}{
		"killed again and again": {run(1, "") + run(2, "") + run(3, ""), true},
		"killed twice":           {run(1, "") + run(2, ""), false},
		"hours between":          {run(1, "") + run(20, "") + run(40, ""), false},
		"restarted by a person":  {run(1, stopped) + run(2, stopped) + run(3, stopped), false},
		"stopped by something":   {strings.Repeat(run(1, stopped), 5), true},
		"systemd gave up": {
			"Feb 28 03:26:52 m1 systemd[1]: etcd.service: Start request repeated too quickly.", true,
		},
		"systemd saw it fail": {
			"Feb 28 03:26:52 m1 systemd[1]: etcd.service: Failed with result 'exit-code'.", true,
		},
	} {
		if r := read(t, c.text); (len(r.Found) > 0) != c.want {
			t.Errorf("%s: found %+v", name, r.Found)
		}
	}
}
