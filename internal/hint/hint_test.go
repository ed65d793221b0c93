package hint

import (
	"encoding/json/v2"
	"os/exec"
	"reflect"
	"testing"

	"etcd-steward/internal/term"
)

func TestFormat(t *testing.T) {
	list := F("{steward backup list}")
	for want, got := range map[string]Text{
		"move a b: mv 'a b' 'a b.old'":            F("move %s: {mv %[1]s %[1]s.old}", "a b"),
		"80% full; steward backup list --all":     F("%d%% full; %s", 80, F("{%s --all}", list)),
		"etcd --name '' --x=1 http://a:1 | head":  F("{etcd --name %s %s} | {head}", "", []string{"--x=1", "http://a:1"}),
		"{rm x} is prose":                         F("%s is prose", "{rm x}"),
		"wait; steward backup list":               Join("; ", Text{}, Plain("wait"), Text{}, list),
		"steward member remove 00000000000000ff.": F("{steward member remove %016x %s}.", 255, []string(nil)),
	} {
		if got.String() != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

// TestShell lets a real shell split a command.
func TestShell(t *testing.T) {
	for _, value := range []string{
		"", "a b", "$(echo x)", "`echo x`", "it's", "*", "~", "#", "a;b", "{a,b}", "a\nb", `\`,
		"-\x1b[2J%s'\"!\\n$(echo x)", "\xff\u202e\t1",
	} {
		line := F("{printf [%%s] %s}", value).String()
		if line != term.Clean(line) {
			t.Errorf("%q is not safe for a terminal", line)
		}
		if out, err := exec.Command("sh", "-c", line).Output(); err != nil || string(out) != "["+value+"]" {
			t.Errorf("%s printed %q, %v", line, out, err)
		}
	}
}

func TestMap(t *testing.T) {
	text := F("%s: {steward health}; there: %s", "steward health", F("{steward doctor}").Elsewhere())
	got := text.Map(func(c Command) Command {
		if !c.Elsewhere {
			c.Words = append(c.Words, "--config", "my file")
		}
		return c
	})
	if want := "steward health: steward health --config 'my file'; there: steward doctor"; got.String() != want {
		t.Errorf("got %s, want %s", got, want)
	}
	if len(text.Commands()[0].Words) != 2 {
		t.Errorf("the original has become %s", text)
	}
}

// TestJSON: stored advice is printed as received, and only WithParts keeps its commands.
func TestJSON(t *testing.T) {
	advice := Step{Machine: "on m1", Do: F("{steward plan run %s}", "a b").Elsewhere()}.Text()
	for name, options := range map[string]json.Options{"text": json.DefaultOptionsV2(), "parts": WithParts} {
		var got Text
		encoded, err := json.Marshal(advice, options)
		if err != nil || json.Unmarshal(encoded, &got, options) != nil || !got.Equal(advice) {
			t.Fatalf("%s: %s is read as %q: %v", name, encoded, got, err)
		}
		want := Plain(advice.String())
		if name == "parts" {
			want = advice
		}
		if !reflect.DeepEqual(got.Steps(), want.Steps()) {
			t.Errorf("%s: got %#v, want %#v", name, got.Steps(), want.Steps())
		}
	}
}
