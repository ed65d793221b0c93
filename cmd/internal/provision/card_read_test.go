package provision

import (
	"os"
	"reflect"
	"strings"
	"testing"

	"etcd-steward/integration/lab"
)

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
		"empty lines":     eachLine("", "\n"),
	} {
		got, err := ReadCard([]byte(saved))
		if err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %+v, %v", name, got, err)
		}
	}
	for cause, saved := range map[string]string{
		"cut off":        card[:strings.LastIndex(card, "\nEND\n")],
		"would write":    strings.Replace(card, "cat >"+storeCAFile, "cat >/etc/passwd", 1),
		"wrapped lines":  strings.Replace(card, "store: s3", "store:\ns3", 1),
		"no line begins": "store: s3://backups/prod\n",
	} {
		_, err := ReadCard([]byte(saved))
		if err == nil || !strings.Contains(err.Error(), cause) {
			t.Errorf("got %v, want %q", err, cause)
		}
	}
}
