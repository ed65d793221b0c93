package hint

import (
	"slices"
	"testing"
)

func TestSteps(t *testing.T) {
	join := Step{Condition: "if it is lost", Machine: "on a new one", Do: F("{steward member add %s}", "a; b")}
	advice := Join("; ", F("read the members' logs; add %q; then: {ls} | {wc}", "c; d"), join.Text())
	want := [][3]string{
		{"", "", "read the members' logs"},
		{"", "", `add "c; d"`},
		{"then", "", "ls | wc"},
		{"if it is lost", "on a new one", "steward member add 'a; b'"},
	}
	var got [][3]string
	for _, s := range advice.Steps() {
		got = append(got, [3]string{s.Condition, s.Machine, s.Do.String()})
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q", got)
	}
	if again := Remedy(advice.Steps()...); again.String() != advice.String() {
		t.Errorf("%q became %q", advice, again)
	}
}

func TestWhole(t *testing.T) {
	for _, c := range []struct {
		advice Text
		want   []string
	}{
		{F("see {someprogram status}, or {other} once"), []string{"someprogram status", "other"}},
		{F("{a b} && {c}; {d} 2>&1 | {e}"), []string{"a b && c", "d 2>&1 | e"}},
		{F("{mv} /a/*.yaml /root/, then wait"), []string{"mv /a/*.yaml /root/"}},
		{Plain("then run systemctl restart kubelet; wait"), []string{"systemctl restart kubelet"}},
		{Plain("who listens: ss -ltnp '( a, b )', or not"), []string{"ss -ltnp '( a, b )'"}},
		{Plain("next: sed -i.old 's/a/b/' f && true"), []string{"sed -i.old 's/a/b/' f && true"}},
		{Plain("stewardd is not running, so pass --store or --id 7 --image a.b/c now"), []string{
			"--store", "--id 7 --image a.b/c",
		}},
	} {
		if got := c.advice.Whole(); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %q", c.advice, got)
		}
	}
}
