package daemon

import (
	"bytes"
	"crypto/x509"
	"log/slog"
	"regexp"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"etcd-steward/cmd/internal/health"
	"etcd-steward/internal/probe"
)

// TestExpiryIsLogged surveys once a day, and checks on which days a certificate is logged.
func TestExpiryIsLogged(t *testing.T) {
	end, h, got := time.Now().UTC(), newHealthState(), map[int]string{}
	files := []health.Certificate{{Where: "client.crt", Leaf: &x509.Certificate{NotAfter: end}}}
	for days := 40; days > 0; days-- {
		v := &probe.View{At: end.AddDate(0, 0, -days)}
		found := health.Judge(health.Input{Now: v.At, View: v, Certificates: files})
		h.recordSurvey(v, ofKind(found, "certificate"), files)
		var log bytes.Buffer
		for _, n := range h.takeNews() {
			n.logTo(slog.New(slog.NewTextHandler(&log, nil)))
			got[days] += regexp.MustCompile(`level=\w+`).FindString(log.String())
		}
	}
	want := map[int]string{30: "level=WARN", 14: "level=WARN", 7: "level=ERROR"}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("lines by days left (-want +got):\n%s", diff)
	}
}
