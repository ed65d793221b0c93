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

// Forced is the ID of the cause for which health has the finding of that name.
const Forced = "force-new-cluster"

// Layout returns the mistake in the settings that keeps steward from changing an etcd; nil if there is none.
func Layout(e *host.Workload) *recovery.Cause {
	err := e.RefuseCopies(e.Copies)
	if err != nil {
		return &recovery.Cause{
			Kind: recovery.OfSettings, Text: err.Error(), Remedy: []string{fail.AdviceOf(err).String()},
		}
	}
	if forced := e.Settings["force-new-cluster"]; forced.On() {
		return &recovery.Cause{
			Kind: recovery.OfSettings, ID: Forced, Text: "etcd forms a new cluster at every start", File: forced.Source,
			Remedy: []string{"remove force-new-cluster from this file, and restart etcd"},
		}
	}
	dir := e.Value("data-dir")
	_, isMounted := e.Outside(dir)
	_, err = e.DataDir()
	if err == nil || isMounted || dir == "" || e.Kind != host.StaticPod || e.ReadOnly != "" {
		return nil
	}
	return &recovery.Cause{
		Kind: recovery.OfMount, Text: err.Error(), File: e.File(),
		Likely: "an edit after a restore has changed --data-dir, but not the volume",
		Remedy: []string{
			fmt.Sprintf("in this file, set the mountPath of etcd's data volume to %s, and its hostPath to the "+
				"directory that has the data", dir),
		},
	}
}

// Scheme returns nil unless the member list has an etcd at a peer URL whose scheme it does not listen with.
// etcd keeps that list in its data, so an edit of the settings does not change the list.
func Scheme(e *host.Workload, voters []recovery.Member) *recovery.Cause {
	i := slices.IndexFunc(voters, func(m recovery.Member) bool { return m.Name == e.Member() })
	listeners := e.URLs("listen-peer-urls")
	if i < 0 || len(voters) < 2 || len(listeners) == 0 || e.Settings["listen-peer-urls"].Value == "" {
		return nil
	}
	listed := schemeOf(voters[i].PeerURL)
	if listed == "" || slices.ContainsFunc(listeners, func(u string) bool { return schemeOf(u) == listed }) {
		return nil
	}
	cause := causeOf(recovery.Plaintext)
	cause.Kind, cause.File = recovery.OfSettings, e.Settings["listen-peer-urls"].Source
	cause.Text += fmt.Sprintf(": etcd listens on %s, but the member list has %s", listeners[0], voters[i].PeerURL)
	cause.Likely = "the scheme was changed in the settings, which etcd's member list does not follow"
	cause.Remedy = []string{"on each master, put " + listed + ":// back into etcd's URLs, and restart etcd"}
	if listed == "http" {
		cause.Remedy = append(cause.Remedy, hint.F("then turn TLS on without an outage: {steward tls enable}").String())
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
