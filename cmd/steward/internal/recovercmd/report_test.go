package recovercmd

import (
	"testing"

	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/term"
)

func TestPrintCauses(t *testing.T) {
	flag := host.Cause{Text: "etcd refuses a flag", Output: "-x\x1b[2J", Remedy: []hint.Text{hint.Plain("remove it"), hint.Plain("start it")}}
	var causes []host.Cause
	for _, host := range []string{"m1", "m2"} {
		flag.Host = host
		causes = append(causes, flag)
	}
	var p term.Page
	printCauses(&p, append(causes, host.Cause{Host: "m3", Text: "the disk is full"}))
	want := "Cause:    on m1, m2, etcd refuses a flag\n" +
		"Output:   " + term.Clean(flag.Output) + "\n" +
		"Remedy:   remove it\n" +
		"          start it\n\n" +
		"Cause:    on m3, the disk is full\n\n"
	if p.String() != want {
		t.Errorf("got\n%swant\n%s", p.String(), want)
	}
}
