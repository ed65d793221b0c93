package diagnosis

import (
	"fmt"
	"net/url"
	"slices"

	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
)

// Layout returns the mistake in the settings that keeps steward from changing an etcd; nil if there is none.
func Layout(e *host.Workload) *host.Cause {
	err := e.RefuseCopies(e.Copies)
	if err != nil {
		return &host.Cause{
			Kind: host.OfSettings, Text: err.Error(), Remedy: []hint.Text{fail.AdviceOf(err)},
			Holds: true, BarsChanges: true,
		}
	}
	if forced := e.Settings["force-new-cluster"]; forced.On() {
		return &host.Cause{
			Kind: host.OfSettings, ID: host.ForcesNew, Text: "etcd forms a new cluster at every start", File: forced.Source,
			Remedy: []hint.Text{hint.Plain("remove force-new-cluster from this file, and restart etcd")}, Holds: true,
		}
	}
	dir := e.Value("data-dir")
	_, isMounted := e.Outside(dir)
	_, err = e.DataDir()
	if err == nil || isMounted || dir == "" || e.Kind != host.StaticPod || e.ReadOnly != "" {
		return nil
	}
	return &host.Cause{
		Kind: host.OfMount, Text: err.Error(), File: e.File(), Holds: true, BarsChanges: true,
		Likely: "an edit after a restore has changed --data-dir, but not the volume",
		Remedy: []hint.Text{
			hint.F("in this file, set the mountPath of etcd's data volume to %s, and its hostPath to the "+
				"directory that has the data", dir),
		},
	}
}

// Scheme returns nil unless the member list has an etcd at a peer URL whose scheme it does not listen with.
// etcd keeps that list in its data, so an edit of the settings does not change the list.
func Scheme(e *host.Workload, voters []recovery.Member) *host.Cause {
	i := slices.IndexFunc(voters, func(m recovery.Member) bool { return m.Name == e.Member() })
	listeners := e.URLs("listen-peer-urls")
	if i < 0 || len(voters) < 2 || len(listeners) == 0 || e.Settings["listen-peer-urls"].Value == "" {
		return nil
	}
	listed := schemeOf(voters[i].PeerURL)
	if listed == "" || slices.ContainsFunc(listeners, func(u string) bool { return schemeOf(u) == listed }) {
		return nil
	}
	cause := causeOf(host.Plaintext)
	cause.Kind, cause.File, cause.Holds = host.OfSettings, e.Settings["listen-peer-urls"].Source, true
	cause.Text += fmt.Sprintf(": etcd listens on %s, but the member list has %s", listeners[0], voters[i].PeerURL)
	cause.Likely = "the scheme was changed in the settings, which etcd's member list does not follow"
	cause.Remedy = []hint.Text{hint.F("on each master, put %s:// back into etcd's URLs, and restart etcd", listed)}
	if listed == "http" {
		cause.Remedy = append(cause.Remedy, hint.F("then turn TLS on without an outage: {steward tls enable}"))
	}
	return cause
}

func schemeOf(raw string) string {
	u, err := url.Parse(raw)
	if err != nil {
		return ""
	}
	return u.Scheme
}
