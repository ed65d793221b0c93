package upgrade

import (
	"errors"
	"strings"
	"testing"

	"etcd-steward/internal/fail"
)

func versions(t *testing.T, text string) (all []Version) {
	t.Helper()
	for word := range strings.FieldsSeq(text) {
		v, err := ParseVersion(word)
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, v)
	}
	return all
}

func TestParseVersion(t *testing.T) {
	for text, want := range map[string]string{
		"3.6": "3.6", "v3.6.0": "3.6.0", "3.5.21-0": "3.5.21", "3.7.0-rc.1+x": "3.7.0",
		"": "", "3": "", "3.6.": "", "4.0.0": "", "3.6-0": "", "latest": "", "3.6.1; reboot": "", "3.6\n": "",
		"3.6.-1": "", "3.99999999999999999999": "",
	} {
		if v, err := ParseVersion(text); (err != nil) != (want == "") || err == nil && v.String() != want {
			t.Errorf("%q: got %v, %v; want %q", text, v, err, want)
		}
	}
}

func TestRoute(t *testing.T) {
	for _, c := range []struct{ running, to, want string }{
		{"3.5.26", "3.6", "from 3.5.26"},
		{"3.5.25 3.5.30", "3.6", "3.5.25 -> 3.5.26 or newer -> 3.6"},
		{"3.6.10", "3.7.3", "3.6.10 -> 3.6.11 or newer -> 3.7.3"},
		{"3.5.9", "3.7", "3.5.9 -> 3.5.26 or newer -> 3.6.11 or newer -> 3.7"},
		{"3.7.1", "3.5.30", "skipped; the path is 3.7.1 -> 3.6 -> 3.5.30"},
		{"3.5.0", "3.5.3", "from 3.5.0"},
		{"3.6.9", "3.5.2", "13766"},
		{"3.6.9 3.6.2", "3.6", "all members run"},
		{"3.6.9 3.6.2", "3.6.9", "from 3.6.2"},
		{"3.5.30 3.6.9", "3.6", "from 3.5.30"},
		{"3.5.30 3.6.9", "3.5", "from 3.6.9"},
		{"3.5.30 3.6.12", "3.7", "skipped"},
		{"3.5.30 3.7.0", "3.6", "do not work together"},
		{"3.4.30", "3.5", "no rules for etcd 3.4.30"},
		{"3.8.0", "3.7", "no rules for etcd 3.8.0"},
		{"3.7.0", "3.8", "no rules for etcd 3.8"},
	} {
		hop, err := Route(versions(t, c.running), versions(t, c.to)[0])
		got := "from " + hop.From.String()
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("%s to %s: got %q, want %q", c.running, c.to, got, c.want)
		}
	}
}

// From any two releases side by side, the hints lead to any version, and no accepted hop breaks a rule.
func TestEveryRoute(t *testing.T) {
	var releases []Version
	for minor := 5; minor <= 7; minor++ {
		for _, patch := range []int{0, 1, 2, 3, 4, 10, 11, 12, 25, 26, 27} { // around every limit
			releases = append(releases, Version{minor, patch})
		}
	}
	for _, a := range releases {
		for _, b := range releases {
			for _, to := range append(releases[3:], versions(t, "3.5 3.6 3.7")...) {
				if a.compare(b) <= 0 && b.Minor-a.Minor <= 1 {
					followHints(t, []Version{a, b}, to)
				}
			}
		}
	}
}

func followHints(t *testing.T, running []Version, to Version) {
	for range 5 {
		hop, err := Route(running, to)
		if errors.Is(err, ErrReached) {
			return
		}
		if _, next, ok := strings.Cut(fail.AdviceOf(err).String(), planTo); ok &&
			fail.ExitCode(err) == fail.Unsafe {
			hop, err = Route(running, versions(t, next)[0])
		}
		if err != nil {
			t.Fatalf("%v to %s: %v", running, to, err)
		}
		for _, v := range running {
			step := hop.To.Minor - v.Minor
			tooOld := v.Minor == 5 && v.Patch < 26 || v.Minor == 6 && v.Patch < 11
			if step > 1 || step < -1 || step == 1 && tooOld {
				t.Fatalf("%v to %s: a member goes from %s to %s", running, to, v, hop.To)
			}
			if step == 1 && !hop.Up() || step == -1 && !hop.Down() {
				t.Fatalf("%v to %s: %v has the wrong direction", running, to, hop)
			}
		}
		running = []Version{{hop.To.Minor, hop.To.Patch}}
		if hop.To.Patch < 0 {
			running[0].Patch = 3
		}
	}
	t.Fatalf("%s is never reached, only %v", to, running)
}
