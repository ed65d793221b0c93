package rollout

import (
	"context"
	"fmt"
	"net/url"
	"os"
	"slices"
	"strings"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/conf"
	"etcd-steward/internal/probe"
	"etcd-steward/membership"
	"etcd-steward/membership/rolling"
)

// A sibling is another cluster on the same machines and with the same files, such as kubespray's for events.
// It restarts whenever the plan's cluster does.
type sibling struct {
	Etcd      string        `json:"etcd"` // its name on this machine
	Ports     []int         `json:"ports"`
	ClusterID membership.ID `json:"cluster_id"`
	Members   []Member      `json:"members"`
	Party     string        `json:"party"` // of this machine's member
}

// planSharing finds the other uses of the files that a new CA changes, and refuses those that would break.
func (m *machine) planSharing(r *record) error {
	var siblings []*host.Workload
	for _, w := range slices.Concat(m.Etcds, m.Parts) {
		if w.Program == "etcd" && m.etcd != nil && !w.SameAs(m.etcd) && m.isSibling(r, &w) {
			if err := checkRestartable(&w); err != nil {
				return err
			}
			siblings = append(siblings, &w)
			r.Siblings = append(r.Siblings, sibling{Etcd: w.Name, Ports: rolling.ClientPorts(&w)})
			continue
		}
		for flag := range w.Settings {
			if m.isReplaced(r, &w, flag) && !m.covers(&w, flag) {
				return fail.Refused(fmt.Errorf("%s also uses %s, for --%s, and would break with the new CA",
					w.Label(), w.Value(flag), flag), "point that flag to a copy of the file, then try again")
			}
		}
	}
	for _, w := range m.apiServers { // each has one certificate for all its clusters
		lists := [][]string{w.MainEtcdServers()}
		for _, override := range conf.SplitList(w.Settings["etcd-servers-overrides"].Value) {
			_, list, _ := strings.Cut(override, "#")
			lists = append(lists, strings.Split(list, ";"))
		}
		for _, urls := range lists {
			if strings.Contains(fmt.Sprint(urls), "https:") && !m.leadsHere(urls) &&
				!slices.ContainsFunc(siblings, func(e *host.Workload) bool { return e.Serves(urls) }) {
				return refuseOtherEtcd(w, urls)
			}
		}
	}
	return nil
}

func refuseOtherEtcd(apiServer *host.Workload, urls []string) error {
	return fail.Refused(fmt.Errorf("%s uses the etcd at %s, which the plan does not cover", apiServer.Name,
		strings.Join(urls, ",")), "if that is another name of this cluster, pass its host with --host")
}

// isReplaced reports whether the plan replaces the file in a flag of a workload, under whichever name.
func (m *machine) isReplaced(r *record, w *host.Workload, flag string) bool {
	file, err := w.HostPath(w.Settings[flag].Value)
	if err != nil {
		return false
	}
	used, err := os.Stat(m.Path(file))
	files := slices.Clone(r.Rewritten)
	for _, pair := range r.Renewed.Pairs {
		files = append(files, pair.Cert)
	}
	return err == nil && slices.ContainsFunc(files, func(file string) bool {
		replaced, err := os.Stat(m.Path(file))
		return err == nil && os.SameFile(used, replaced)
	})
}

// isSibling reports whether the plan replaces all certificates and CA files of another etcd.
func (m *machine) isSibling(r *record, e *host.Workload) (shares bool) {
	for flag, s := range e.Settings {
		if s.Value != "" && (strings.HasSuffix(flag, "cert-file") || strings.HasSuffix(flag, "ca-file")) {
			if shares = m.isReplaced(r, e, flag); !shares {
				break
			}
		}
	}
	return shares
}

// covers reports whether the plan looks after the file in a flag of a workload.
func (m *machine) covers(w *host.Workload, flag string) bool {
	if m.etcd == nil || !w.SameAs(m.etcd) {
		return strings.HasPrefix(flag, "etcd-") && slices.ContainsFunc(m.apiServers, w.SameAs)
	}
	if strings.HasPrefix(flag, "peer-") {
		return m.basis.Covers(PeerSide)
	}
	return m.basis.Covers(ClientSide)
}

// surveySibling completes a sibling. All its members must be healthy, and on machines of the plan.
func surveySibling(ctx context.Context, j *job, a probe.Access, s *sibling) error {
	e, err := j.here.Etcd(s.Etcd)
	if err != nil {
		return err
	}
	a.Endpoints = host.Reach(j.here.Machine, e).Endpoints
	v, err := probe.Settled(ctx, a, probe.Options{})
	if err != nil {
		return err
	}
	c, _, err := membership.Origin{View: v}.Healthy()
	if err != nil {
		return fail.New(fail.Failed, err, hint.F("{steward health --etcd %s}", s.Etcd))
	}
	s.ClusterID, s.Members = c.ID, MembersOf(c, v)
	s.Party = PartyOf(j.here.Machine, c.ID, s.Members, nil)
	for _, m := range s.Members {
		if !slices.ContainsFunc(j.basis.Members,
			func(own Member) bool { return hostOf(own) == hostOf(m) }) ||
			s.Party == membership.Operator {
			return fail.Refused(fmt.Errorf("%s has the same files, but its member %s is not part of the plan",
				e.Label(), m.Spec), "give that cluster files of its own, then try again")
		}
	}
	j.Say("%s has the same files, and restarts too", e.Label())
	return nil
}

func hostOf(m Member) string {
	for _, raw := range m.PeerURLs {
		if u, err := url.Parse(raw); err == nil {
			return u.Hostname()
		}
	}
	return ""
}

// siblingPart returns a part that can restart this machine's member of a sibling.
func (p *Part) siblingPart(s sibling) *Part {
	b := *p.basis
	b.ClusterID, b.Members = s.ClusterID, s.Members
	other := &Part{
		site: p.site, runner: p.runner, plan: p.plan, basis: &b, party: s.Party, pace: p.pace,
		record: p.record,
	}
	other.startSession(s.Ports)
	return other
}

// restartSiblings restarts the other etcds with the files as they are.
func restartSiblings(ctx context.Context, j *job) error {
	for _, part := range j.siblings {
		here, err := j.site.detect(part.basis, part.party)
		if err != nil {
			return err
		}
		j.Say("restarting %s", here.etcd.Name)
		other := &job{Part: part, Task: j.Task, here: here}
		if err := other.restart(ctx, restartState{write: unchanged}); err != nil {
			return fmt.Errorf("%s: %w", here.etcd.Name, err)
		}
	}
	return nil
}
