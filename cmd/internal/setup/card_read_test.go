package setup

import (
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"etcd-steward/integration/lab"
)

var indentation = regexp.MustCompile(`(?m)^ +`)

func TestReadCard(t *testing.T) {
	cert, err := os.ReadFile(lab.NewCA(t).File)
	must(t, err)
	card, _ := cardOf(t, Card{}, "store: s3://backups/prod\ns3: {ca_file: FILE}\nencryption: {recipients: ["+
		recipient+"]}\n", string(cert))
	want, err := ReadCard([]byte(card))
	must(t, err)
	if len(want) != 2 || !strings.Contains(card, "'END'\n"+string(want[0].Content)+"END\n") ||
		string(want[1].Content) != string(cert) {
		t.Fatalf("got %+v from:\n%s", want, card)
	}
	eachLine := func(before, after string) string {
		return before + strings.ReplaceAll(card, "\n", after+"\n"+before)
	}
	for name, saved := range map[string]string{
		"Windows":         "\ufeff" + eachLine("", "\r"),
		"trailing spaces": eachLine("", "  "),
		"a reply":         "Here it is:\n" + eachLine("> ", ""),
		"a wiki":          "```sh\n" + strings.ReplaceAll(eachLine("    ", ""), "  ", "\u00a0 ") + "```",
		"no indentation":  indentation.ReplaceAllString(card, ""),
		"tabs":            indentation.ReplaceAllString(card, "\t"),
		"twice":           card + eachLine("> ", ""),
		"empty lines":     eachLine("", "\n"),
	} {
		got, err := ReadCard([]byte(saved))
		if err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %+v, %v", name, got, err)
		}
	}
	for cause, saved := range map[string]string{
		"cut off":               card[:strings.LastIndex(card, "\nEND\n")],
		"would write":           strings.Replace(card, "cat >"+storeCAFile, "cat >/etc/passwd", 1),
		"wrapped lines":         strings.Replace(card, "store: s3", "store:\ns3", 1),
		"unknown field":         strings.Replace(card, "recipients:", "recipient:", 1),
		"encryption.recipients": strings.Replace(card, recipient, recipient[:40], 1),
		"lacks the certificate": card[:strings.Index(card, "umask 022")],
		"two cards":             card + strings.Replace(card, "s3://backups", "s3://others", 1),
		"no line begins":        "store: s3://backups/prod\n",
	} {
		_, err := ReadCard([]byte(saved))
		if err == nil || !strings.Contains(err.Error(), cause) {
			t.Errorf("got %v, want %q", err, cause)
		}
	}
}

// TestAcceptedCardLoads damages cards at random. Whatever is accepted must load, and a change of indentation
// alone must change no setting.
func TestAcceptedCardLoads(t *testing.T) {
	key := NewJoinCode().Signer().Key().String()
	card, _ := cardOf(t, Card{}, `store: s3://backups/prod
s3: {endpoint: "https://s3.invalid", object_lock: {mode: governance, days: 3}, sse: AES256}
encryption: {recipients: [`+recipient+`]}
trust: {roster_key: "`+key+`", hosts: [m1 `+key+`, m2 `+key+`], operators: [o `+key+`]}
clusters:
  - name: prod
    snapshot: {schedule: "*/30 * * * *"}
    prune: {schedule: "@weekly", without_identity: true}
    kit: {ca_keys: false, paths: ["/etc/a: b"]}
  - {name: events, secondary: etcd-events, retention: {last: 1}}
`, "")
	want, err := ReadCard([]byte(card))
	must(t, err)
	random := rand.New(rand.NewPCG(lab.Seed(t), 0))
	first := strings.Count(card[:strings.Index(card, "store: ")], "\n")
	for round := range 300 {
		lines := strings.Split(card, "\n")
		for range 1 + random.IntN(30) {
			i := first + random.IntN(strings.Count(string(want[0].Content), "\n"))
			lines[i] = strings.Repeat(" ", random.IntN(3)) + strings.TrimSpace(lines[i])
		}
		damaged := round%2 == 1
		if i := first + random.IntN(len(lines)-first); damaged {
			lines[i] = lines[i][:random.IntN(len(lines[i])+1)]
		}
		saved := strings.Join(lines, "\n")
		got, err := ReadCard([]byte(saved))
		if err != nil && damaged {
			continue
		}
		if err != nil {
			t.Fatalf("%v:\n%s", err, saved)
		}
		if settings := settingsOf(t, got[0]); !damaged && !slices.Equal(settings, settingsOf(t, want[0])) {
			t.Fatalf("got:\n%s\nfrom:\n%s", got[0].Content, saved)
		}
	}
}

func settingsOf(t *testing.T, f File) (all []string) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "steward.yaml")
	must(t, os.WriteFile(path, f.Content, 0o600))
	for _, s := range loadConfig(t, path).Effective() {
		all = append(all, s.Field+"="+s.Value)
	}
	return all
}
