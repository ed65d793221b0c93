package setup

import (
	"reflect"
	"testing"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/trust"
	"etcd-steward/integration/repotest"
)

func TestSortHosts(t *testing.T) {
	st, _ := repotest.FileStore(t)
	r, err := repo.Open(t.Context(), st, "main")
	must(t, err)
	for _, d := range []coord.DaemonFindings{{Host: "m1", BackupMaxAge: 3600}, {Host: "ops"}} {
		d.At = time.Now()
		must(t, r.Marks().PutFindings(t.Context(), d))
	}
	var pins []trust.Pin
	for _, host := range []string{"m1", "m2", "ops", "m1"} {
		pins = append(pins, trust.Pin{Host: host, Key: NewJoinCode().Signer().Key()})
	}
	got := SortHosts(t.Context(), r, pins)
	want := Hosts{Masters: []trust.Pin{pins[1], pins[3]}, Janitors: pins[2:3], Earlier: pins[:1]}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
