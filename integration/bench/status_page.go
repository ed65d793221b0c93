package main

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"time"

	"etcd-steward/internal/page"
)

// statusPage times requests over loopback for the status page of a cluster with 1,000 hourly snapshots and 5
// gaps. The first request also parses the template.
func (b *bench) statusPage() {
	now, backups := time.Now(), &page.Backups{}
	for i := range 1000 {
		backups.Snapshots = append(backups.Snapshots, page.Snapshot{
			ID: fmt.Sprintf("%026d", i), Revision: int64(1e8 - i), At: now.Add(-time.Duration(i) * time.Hour),
		})
	}
	at := func(i int) time.Time { return backups.Snapshots[i].At }
	for i := range 6 {
		backups.Windows = append(backups.Windows, page.Range{From: at(100*i + 99), Until: at(100 * i)})
		if i > 0 {
			backups.Gaps = append(backups.Gaps, page.Range{From: at(100 * i), Until: at(100*i - 1)})
		}
	}
	backups.Newest = &page.Point{Revision: 1e8, At: now, Snapshot: backups.Snapshots[0]}
	server := httptest.NewServer(page.Handler(func() page.Model {
		return page.Model{Now: now, Clusters: []page.Cluster{{Name: "bench", Backups: backups}}}
	}))
	defer server.Close()
	var times []float64
	var size int64
	for range b.rounds {
		began := time.Now()
		resp, err := http.Get(server.URL)
		if err != nil {
			b.Fatalf("get the status page: %v", err)
		}
		size, err = io.Copy(io.Discard, resp.Body)
		if _ = resp.Body.Close(); err != nil || resp.StatusCode != http.StatusOK {
			b.Fatalf("get the status page: %s, %v", resp.Status, err)
		}
		times = append(times, 1000*time.Since(began).Seconds())
	}
	b.limit("status page with 1,000 snapshots and 5 gaps: time", 50, "ms", times)
	b.limit("status page with 1,000 snapshots and 5 gaps: size", 200, "KB", []float64{float64(size) / 1000})
}
