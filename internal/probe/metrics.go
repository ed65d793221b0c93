package probe

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"io"
	"math"
	"net"
	"net/url"
	"slices"
	"strconv"
	"time"

	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"

	"etcd-steward/internal/address"
)

// Metrics are those of a member's metrics that tell how well it works.
type Metrics struct {
	Member uint64 // whose they are
	// AuthRevision counts the changes of users and roles, from 1; 0: unknown.
	AuthRevision int64
	// Fsync is how long its disk took to make log entries durable, Commit to commit the database, since it
	// started.
	Fsync, Commit Histogram
	// LeaderChanges is how many changes of leader it saw since it started.
	LeaderChanges float64
	Quota         int64 // bytes
	Compacted     int64 // the revision before which history is removed; 0: unknown
	Compactions   Compactions
	Keys          int64
	Started       time.Time
	// Peers are the members that it has connections with. They can include a dead one.
	Peers map[uint64]bool
	// Received is how many bytes of raft messages each member has sent to it.
	Received map[uint64]float64
}

// Histogram counts durations by their upper bounds.
type Histogram struct {
	Count   uint64
	Buckets []Bucket // by Le; each counts all below it, too
}

// Bucket counts durations of at most Le seconds.
type Bucket struct {
	Le    float64
	Count uint64
}

// Quantile returns the q-th quantile in seconds, interpolated within its bucket as Prometheus does it. It
// reports false if nothing was counted.
func (h Histogram) Quantile(q float64) (float64, bool) {
	if h.Count == 0 || len(h.Buckets) == 0 {
		return 0, false
	}
	want, below, from := q*float64(h.Count), uint64(0), 0.0
	for _, b := range h.Buckets {
		if math.IsInf(b.Le, 1) {
			break
		}
		if float64(b.Count) >= want && b.Count > below {
			return from + (b.Le-from)*(want-float64(below))/float64(b.Count-below), true
		}
		below, from = b.Count, b.Le
	}
	return from, true
}

// Since returns what was counted since an earlier answer of the same member, or everything if it was
// restarted.
func (h Histogram) Since(before Histogram) Histogram {
	if before.Count > h.Count || len(before.Buckets) != len(h.Buckets) {
		return h
	}
	out := Histogram{Count: h.Count - before.Count}
	for i, b := range h.Buckets {
		if b.Le != before.Buckets[i].Le || b.Count < before.Buckets[i].Count {
			return h
		}
		out.Buckets = append(out.Buckets, Bucket{Le: b.Le, Count: b.Count - before.Buckets[i].Count})
	}
	return out
}

// knownMetrics are prefixes of the metric families that are parsed. There are hundreds of others, and a
// parsed page takes many times its size.
var knownMetrics = append([]string{
	"etcd_server_has_leader", "etcd_server_leader_changes_seen_total", "etcd_server_quota_backend_bytes",
	"etcd_mvcc_db_total_size_in_bytes", "etcd_disk_wal_fsync_duration_seconds",
	"etcd_debugging_mvcc_compact_revision", "etcd_disk_backend_commit_duration_seconds",
	"etcd_network_active_peers", "process_start_time_seconds", "etcd_debugging_mvcc_keys_total",
	"etcd_network_peer_received_bytes_total", "etcd_server_id", "etcd_debugging_auth_revision",
}, compactionMetrics...)

// Bounds of what is parsed.
const (
	maxLine   = 64 << 10
	maxParsed = 256 << 10
)

// filterMetrics returns the lines of the known families.
func filterMetrics(r io.Reader) io.Reader {
	var out bytes.Buffer
	lines := bufio.NewScanner(r)
	lines.Buffer(nil, maxLine)
	for lines.Scan() && out.Len() < maxParsed {
		line := bytes.TrimPrefix(lines.Bytes(), []byte("# TYPE "))
		if slices.ContainsFunc(knownMetrics,
			func(name string) bool { return bytes.HasPrefix(line, []byte(name)) }) {
			out.Write(lines.Bytes())
			out.WriteByte('\n')
		}
	}
	return &out
}

// parseMetrics parses the page /metrics of etcd. It returns nil for any other page.
func parseMetrics(r io.Reader) *Metrics {
	parser := expfmt.NewTextParser(model.LegacyValidation)
	families, _ := parser.TextToMetricFamilies(filterMetrics(r)) // what came before an error is valid
	if families["etcd_server_has_leader"] == nil && families["etcd_mvcc_db_total_size_in_bytes"] == nil {
		return nil
	}
	gauge := func(name string) int64 { return int64(max(valueOf(families[name]), 0)) }
	m := &Metrics{
		Fsync:         histogramOf(families["etcd_disk_wal_fsync_duration_seconds"]),
		Commit:        histogramOf(families["etcd_disk_backend_commit_duration_seconds"]),
		LeaderChanges: valueOf(families["etcd_server_leader_changes_seen_total"]),
		Quota:         gauge("etcd_server_quota_backend_bytes"),
		Compacted:     gauge("etcd_debugging_mvcc_compact_revision"),
		Compactions:   compactionsOf(families),
		Keys:          gauge("etcd_debugging_mvcc_keys_total"),
		AuthRevision:  gauge("etcd_debugging_auth_revision"),
		Peers:         map[uint64]bool{},
		Received:      byMember(families["etcd_network_peer_received_bytes_total"], "From"),
	}
	for id := range byMember(families["etcd_network_active_peers"], "Remote") {
		m.Peers[id] = true
	}
	for id := range byMember(families["etcd_server_id"], "server_id") {
		m.Member = id
	}
	if at := valueOf(families["process_start_time_seconds"]); at > 0 {
		m.Started = time.UnixMilli(int64(at * 1000))
	}
	return m
}

// byMember returns a family's positive values, by the member ID in a label.
func byMember(f *dto.MetricFamily, label string) map[uint64]float64 {
	values := map[uint64]float64{}
	for _, m := range f.GetMetric() {
		v := m.GetGauge().GetValue() + m.GetCounter().GetValue()
		for _, l := range m.GetLabel() {
			id, err := strconv.ParseUint(l.GetValue(), 16, 64)
			if err == nil && l.GetName() == label && v > 0 {
				values[id] = v
			}
		}
	}
	return values
}

// valueOf returns the value of a family's first metric.
func valueOf(f *dto.MetricFamily) float64 {
	if len(f.GetMetric()) == 0 {
		return 0
	}
	m := f.GetMetric()[0]
	v := m.GetGauge().GetValue() + m.GetCounter().GetValue() + m.GetUntyped().GetValue() // one of them is set
	if math.IsNaN(v) || math.Abs(v) > 1<<62 {
		return 0
	}
	return v
}

func histogramOf(f *dto.MetricFamily) (h Histogram) {
	if len(f.GetMetric()) == 0 {
		return h
	}
	m := f.GetMetric()[0].GetHistogram()
	h.Count = m.GetSampleCount()
	for _, b := range m.GetBucket() {
		h.Buckets = append(h.Buckets, Bucket{Le: b.GetUpperBound(), Count: b.GetCumulativeCount()})
	}
	slices.SortFunc(h.Buckets, func(a, b Bucket) int { return cmp.Compare(a.Le, b.Le) })
	return h
}

// Local is what this machine's files say about one of its etcds.
type Local struct {
	ClientURLs []string
	// WebURLs are its listeners for HTTP alone: --listen-client-http-urls, then --listen-metrics-urls.
	WebURLs []string
	Quota   int64 // bytes; 0: unknown
}

const (
	// usualMetricsPort is where kubeadm, k3s and RKE2 serve metrics, beside the default client port.
	usualMetricsPort = "2381"
	// listenersWithin bounds the search, since a firewall may drop packets to the other ports.
	listenersWithin = time.Second
	// turnsWithin bounds how long members wait for their turn to be asked for metrics.
	turnsWithin = 400 * time.Millisecond
)

// readMetricsInTurn reads one member's metrics after the other. A page takes a member some milliseconds of
// CPU time, and writes wait while a quorum is busy with that.
func (l *looker) readMetricsInTurn(ctx context.Context) {
	answering := slices.DeleteFunc(slices.Clone(l.all), func(s *asked) bool { return s.Err != nil })
	turns, cancel := context.WithTimeout(ctx, turnsWithin)
	defer cancel()
	inTurn(turns, answering, func(s *asked) {
		s.metricsAt = s.e
		s.Metrics = s.metricsNow(ctx)
		if s.Metrics == nil {
			s.findMetrics(ctx)
		}
	})
}

// findMetrics looks elsewhere for what a client URL does not serve. A page counts only if it names the
// member.
func (s *asked) findMetrics(ctx context.Context) {
	at, err := url.Parse(s.e.URL)
	if err != nil {
		return
	}
	var locals []Local
	if s.looker.local != nil {
		locals = s.looker.local()
	}
	ctx, cancel := context.WithTimeout(ctx, min(listenersWithin, s.looker.access.Bound()))
	defer cancel()
	own := ownOf(locals, at)
	for _, listener := range listenersOf(at, own, locals) {
		e, err := s.looker.access.Parse(listener)
		if err != nil {
			continue
		}
		w := readWeb(ctx, s.looker.access, e, true)
		if w.metrics != nil && w.metrics.Member == s.MemberID {
			s.addWeb(w)
			return
		}
	}
	s.Quota = cmp.Or(s.Quota, own.Quota)
}

// ownOf returns this machine's etcd at a client URL, or the zero value.
func ownOf(locals []Local, at *url.URL) Local {
	hasPort := func(raw string) bool {
		u, err := url.Parse(raw)
		return err == nil && u.Port() == at.Port()
	}
	i := slices.IndexFunc(locals, func(l Local) bool { return slices.ContainsFunc(l.ClientURLs, hasPort) })
	if i < 0 || !address.IsHere(at.String()) {
		return Local{}
	}
	return locals[i]
}

// listenersOf returns where the member at a client URL may speak HTTP. Other machines are usually set up like
// this one.
func listenersOf(at *url.URL, own Local, locals []Local) []string {
	all := slices.Clone(own.WebURLs)
	onItsHost := func(scheme, port string) {
		listener := scheme + "://" + net.JoinHostPort(at.Hostname(), port)
		if !slices.Contains(all, listener) {
			all = append(all, listener)
		}
	}
	for _, l := range locals {
		for _, raw := range l.WebURLs {
			u, err := url.Parse(raw)
			if err == nil && !address.IsLoopback(raw) {
				onItsHost(u.Scheme, u.Port())
			}
		}
	}
	// stewardd may not be allowed to read etcd's settings.
	if len(locals) == 0 && at.Port() == defaultClientPort {
		onItsHost("http", usualMetricsPort)
	}
	return all
}
