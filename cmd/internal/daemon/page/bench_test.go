package page

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"
)

// BenchmarkRequest requests the page of a cluster with 1,000 hourly snapshots and 5 gaps over loopback.
// integration/bench reads its results.
func BenchmarkRequest(b *testing.B) {
	now, backups := time.Now(), &Backups{}
	for i := range 1000 {
		backups.Snapshots = append(backups.Snapshots, Snapshot{
			ID: fmt.Sprintf("%026d", i), Revision: int64(1e8 - i), At: now.Add(-time.Duration(i) * time.Hour),
		})
	}
	at := func(i int) time.Time { return backups.Snapshots[i].At }
	for i := range 6 {
		backups.Windows = append(backups.Windows, Range{From: at(100*i + 99), Until: at(100 * i)})
		if i > 0 {
			backups.Gaps = append(backups.Gaps, Range{From: at(100 * i), Until: at(100*i - 1)})
		}
	}
	backups.Newest = &Point{Revision: 1e8, At: now, Snapshot: backups.Snapshots[0]}
	server := httptest.NewServer(Handler(func() Model {
		return Model{Now: now, Clusters: []Cluster{{Name: "bench", Backups: backups}}}
	}))
	defer server.Close()
	var size int64
	for b.Loop() {
		resp, err := http.Get(server.URL)
		if err != nil {
			b.Fatal(err)
		}
		size, err = io.Copy(io.Discard, resp.Body)
		if _ = resp.Body.Close(); err != nil || resp.StatusCode != http.StatusOK {
			b.Fatalf("%s, %v", resp.Status, err)
		}
	}
	b.ReportMetric(float64(size), "bytes")
}
