package change

import (
	"context"
	"slices"
	"strings"

	"etcd-steward/internal/address"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
	"etcd-steward/membership"
)

const apiServer = "kube-apiserver"

// repoint points this machine's API server to other members than the one that leaves, if it names that one.
func (j *job) repoint(ctx context.Context) error {
	h := j.site.Host
	if h == nil {
		return nil
	}
	h, e, _ := h.detect() // if it is unclear which etcd is meant, none is the old member
	c, err := j.look(ctx)
	if err != nil {
		return err
	}
	old := j.basis.Removed()
	if old.ID == 0 {
		return nil
	}
	instead := clientURLsInstead(j.basis, c)
	own := isMember(e, old) && j.basis.Adds == nil
	var all []control.Edit
	for _, p := range h.Machine.Part(apiServer) {
		urls, changed := repointed(p.EtcdServers(), old, own, instead)
		// an earlier run may have changed it, and not reported it
		if !changed && (!j.Again || len(urls) == 0) {
			continue
		}
		edits, err := control.SetEtcdServers(h.Machine, p, urls, j.Plan.ID)
		if err != nil {
			return err
		}
		if len(edits) == 0 {
			continue
		}
		j.Say("%s now uses %s (%s)", p.Name, strings.Join(urls, ","), paths(edits))
		all = append(all, edits...)
	}
	if err := (&local{job: j, Host: h}).restartAPIServer(ctx, all); err != nil {
		return err
	}
	j.reportMentions(h.Machine, old)
	j.Output = Configured{Edits: all}
	return nil
}

// restartAPIServer restarts the API server if it was changed and is a unit; the kubelet restarts a static
// pod.
func (l *local) restartAPIServer(ctx context.Context, edits []control.Edit) error {
	if len(edits) == 0 {
		return nil
	}
	for _, p := range l.Machine.Part(apiServer) {
		if p.Kind == host.Unit {
			if err := l.relaunch(ctx, p, nil); err != nil {
				return err
			}
		}
	}
	return nil
}

// reportMentions reports where else this machine names the old member. etcd itself reads initial-cluster only
// if it has no data.
func (j *job) reportMentions(m *host.Machine, old membership.Spec) {
	if adds := j.basis.Adds; adds != nil && slices.Contains(old.PeerURLs, adds.PeerURL) {
		return // the new member has the same address
	}
	for _, u := range slices.Concat(old.PeerURLs, old.ClientURLs) {
		for _, found := range m.Mentions(u) {
			j.Say("%s names %s of the old member in --%s of %s", found.File, u, found.Flag, found.Name)
		}
	}
}

// clientURLsInstead returns the client URLs that replace the old member's: the new one's, or those of all
// that stay.
func clientURLsInstead(b membership.Basis, c *membership.Cluster) (all []string) {
	if n, ok := b.Added(c); ok {
		return n.ClientURLs
	}
	for _, m := range c.Members {
		if m.ID != b.Removes && !m.Learner {
			all = append(all, m.ClientURLs...)
		}
	}
	return all
}

// repointed returns URLs without those of a member that leaves; own: loopback means that one, too. A
// successor is added, and so are the others if nothing would remain.
func repointed(urls []string, old membership.Spec, own bool, instead []string) (out []string, changed bool) {
	for _, u := range urls {
		if leaves := address.In(old.ClientURLs, u) || own && address.IsLoopback(u); !leaves ||
			address.In(instead, u) {
			out = append(out, u)
		} else {
			changed = true
		}
	}
	if changed && (len(out) == 0 || len(instead) == 1) {
		for _, u := range instead {
			if !address.In(out, u) {
				out = append(out, u)
			}
		}
	}
	return out, changed && len(out) > 0
}

func (j *job) repointBack(ctx context.Context) error {
	h := j.site.Host
	if h == nil {
		return nil
	}
	h = h.now()
	l := &local{job: j, Host: h}
	edits, err := l.revert(func(tag string) (all []control.Edit) {
		for _, p := range h.Machine.Part(apiServer) {
			all = append(all, control.EditsOf(h.Machine, p, tag)...)
		}
		return all
	})
	if err != nil {
		return err
	}
	return l.restartAPIServer(ctx, edits)
}
