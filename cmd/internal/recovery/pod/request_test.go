package pod

import (
	"errors"
	"os"
	"slices"
	"testing"
	"time"

	"etcd-steward/cmd/internal/recovery"
)

// Whichever file is lost, a request for an earlier point never becomes one for the newest.
func TestRequestKeepsItsPoint(t *testing.T) {
	e := &etcd{dir: t.TempDir()}
	earlier := requestedPoint{Text: "revision 7", Flags: []string{"--to-revision=7"}}
	write := func(point requestedPoint) {
		t.Helper()
		if err := e.writeRequest(request{At: time.Now(), Action: recovery.Start, point: point}); err != nil {
			t.Fatal(err)
		}
	}
	for _, point := range []requestedPoint{{}, earlier, {}, earlier} {
		write(point)
		if got := e.readRequest(); got == nil || !slices.Equal(got.point.Flags, point.Flags) {
			t.Fatalf("asked for %q, and read %+v", point.Flags, got)
		}
	}
	if err := os.Remove(e.pointFile()); err != nil {
		t.Fatal(err)
	}
	if got := e.readRequest(); got != nil {
		t.Errorf("without its point, the request is %+v", got)
	}
}

// The files are as 0.7.0 writes them.
func TestRequestOfPreviousRelease(t *testing.T) {
	e := &etcd{dir: t.TempDir()}
	plain := `{"at":"` + time.Now().Format(time.RFC3339) + `","action":"restore","gone":["etcd-1"]}`
	pointed := `{"request":` + plain + `,"point":{"text":"revision 7","flags":["--to-revision=7"]}}`
	for name, text := range map[string]string{"request.json": plain, "request-point.json": pointed} {
		err := errors.Join(os.MkdirAll(e.own(), 0o700), os.WriteFile(e.own()+"/"+name, []byte(text), 0o600))
		got := e.readRequest()
		if err != nil || got == nil || got.Action != recovery.Restore || !slices.Equal(got.Gone, []string{"etcd-1"}) ||
			slices.Contains(got.point.Flags, "--to-revision=7") != (text == pointed) {
			t.Errorf("%s is read as %+v: %v", name, got, err)
		}
		if err := e.dropRequest(); err != nil || e.readRequest() != nil {
			t.Errorf("%s is not dropped: %v", name, err)
		}
	}
}
