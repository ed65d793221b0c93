package upgrade

import (
	"fmt"
	"maps"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"etcd-steward/integration/lab"
	"etcd-steward/internal/fail"
)

func hopOf(from, to int) Hop { return Hop{Version{from, 30}, Version{to, anyPatch}} }

func TestTranslate(t *testing.T) {
	for _, c := range []struct {
		from, to       int
		settings, want string
	}{
		{5, 5, "enable-v2=true", ""},
		{5, 6, "enable-v2=false proxy=off experimental-memory-mlock=true", "remove enable-v2; remove proxy"},
		{5, 6, "v2-deprecation=not-yet", "remove v2-deprecation"},
		{5, 6, "v2-deprecation=write-only", ""},
		{5, 6, "enable-v2=1", "refused"},
		{5, 6, "experimental-enable-v2v3=/v2", "refused"},
		{
			6, 7, "experimental-initial-corrupt-check=false feature-gates=LeaseCheckpoint=true",
			"remove experimental-initial-corrupt-check; " +
				"set feature-gates=InitialCorruptCheck=false,LeaseCheckpoint=true",
		},
		{
			6, 7, "experimental-corrupt-check-time=5m",
			"remove experimental-corrupt-check-time; set corrupt-check-time=5m",
		},
		{6, 7, "experimental-memory-mlock=false memory-mlock=true", "remove experimental-memory-mlock"},
		{6, 7, "feature-gates=LeaseCheckpoint=true,AllBeta=true", ""},
		{7, 6, "feature-gates=PriorityRequest=true,AllBeta=true", "set feature-gates=AllBeta=true"},
		{7, 6, "feature-gates=PriorityRequest=true", "remove feature-gates"},
		{6, 5, "discovery-password=secret", "remove discovery-password"},
		{
			6, 5, "feature-gates=InitialCorruptCheck=true,SetMemberLocalAddr=true",
			"remove feature-gates; set experimental-initial-corrupt-check=true",
		},
	} {
		settings := map[string]string{"name": "m1"}
		for pair := range strings.FieldsSeq(c.settings) {
			flag, value, _ := strings.Cut(pair, "=")
			settings[flag] = value
		}
		changes, err := hopOf(c.from, c.to).Translate(settings)
		got := Describe(changes)
		if fail.ExitCode(err) == fail.Unsafe {
			got = "refused"
		}
		if got != c.want {
			t.Errorf("3.%d to 3.%d with %s: got %q, want %q", c.from, c.to, c.settings, got, c.want)
		}
	}
}

// askEtcd returns what a real etcd says to flags. It parses them before it prints its version.
func askEtcd(t *testing.T, minor int, flags ...string) string {
	out, _ := exec.Command(lab.Tool(t, fmt.Sprint("etcd-3.", minor)), append(flags, "--version")...).
		CombinedOutput()
	return string(out)
}

// allSettings returns every flag and feature gate in the help of an etcd, and those that the help omits.
func allSettings(t *testing.T, minor int) map[string]string {
	help, settings := askEtcd(t, minor, "--help"), map[string]string{}
	for _, found := range regexp.MustCompile(`(?m)^  --([a-z0-9-]+)`).FindAllStringSubmatch(help, -1) {
		settings[found[1]] = "0"
	}
	hidden := slices.Concat(slices.Collect(maps.Values(gated)), removedIn37)
	for _, flag := range graduated {
		hidden = append(hidden, experimental+flag)
	}
	for _, flag := range hidden {
		if minor < 7 {
			settings[flag] = "0"
		} else {
			delete(settings, flag) // its help still has discovery-proxy
		}
	}
	var gates []string
	for _, found := range regexp.MustCompile(`(\w+)=true\|false`).FindAllStringSubmatch(help, -1) {
		gates = append(gates, found[1]+"=true")
	}
	if len(gates) > 0 {
		settings[featureGates] = strings.Join(gates, ",")
	}
	delete(settings, "experimental-enable-v2v3") // refused
	if len(settings) < 80 {
		t.Fatalf("the help of etcd 3.%d has only %d flags", minor, len(settings))
	}
	return settings
}

// Whatever one etcd accepts, both it and its neighbour accept after the translation.
func TestTranslateForRealEtcd(t *testing.T) {
	t.Parallel()
	for _, pair := range [][2]int{{5, 6}, {6, 7}, {7, 6}, {6, 5}} {
		hop, settings := hopOf(pair[0], pair[1]), allSettings(t, pair[0])
		changes, err := hop.Translate(settings)
		if err != nil || len(changes) == 0 {
			t.Fatalf("%v: %d changes, %v", hop, len(changes), err)
		}
		maps.Copy(settings, changes)
		maps.DeleteFunc(settings, func(_, value string) bool { return value == "" })
		if again, _ := hop.Translate(settings); len(again) > 0 {
			t.Errorf("%v: a second translation would %s", hop, Describe(again))
		}
		for _, minor := range pair {
			checkAccepted(t, minor, maps.Clone(settings))
		}
	}
}

// checkAccepted passes all flags at once, and again without each one whose value is made up wrongly.
func checkAccepted(t *testing.T, minor int, settings map[string]string) {
	invalid := regexp.MustCompile(`^invalid (?:boolean )?value "0" for (?:flag )?-([a-z0-9-]+)`)
	for {
		var flags []string
		for flag, value := range settings {
			if strings.HasSuffix(flag, "-urls") {
				value = "http://127.0.0.1:1"
			}
			flags = append(flags, "--"+flag+"="+value)
		}
		answer, _, _ := strings.Cut(askEtcd(t, minor, flags...), "\n")
		found := invalid.FindStringSubmatch(answer)
		if found == nil {
			if !strings.HasPrefix(answer, "etcd Version") {
				t.Errorf("etcd 3.%d: %s", minor, answer)
			}
			return
		}
		delete(settings, found[1])
	}
}
