package checkup

import (
	"cmp"
	"context"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"etcd-steward/backup/timeline"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/health"
	"etcd-steward/internal/host"
	"etcd-steward/internal/probe"
	"etcd-steward/membership"
)

const (
	// formerLimit is short, since an address that nobody has any more may swallow every packet. The lookup of
	// its name has the usual time.
	formerLimit = time.Second
	maxFormer   = 32 // URLs, and addresses of each
)

// IsInPods reports whether a cluster's members run in pods. The cluster can be nil.
func IsInPods(cl *config.Cluster) bool {
	return cl != nil && (cl.Heal.Promote || host.IsBesideService(cl.Endpoints))
}

// PlaceOf returns the place of a cluster's members if they run in pods, and else the zero value.
func PlaceOf(cl *config.Cluster) (p membership.Place) {
	if IsInPods(cl) {
		p.Pods = new(host.Pods)
	}
	return p
}

// AddPods adds what the store says of a cluster in pods, and the members that a survey misses: a Service
// leads it to one pod, whose cluster may not list the others. h can be nil.
func AddPods(ctx context.Context, in *health.Input, access probe.Access, h *timeline.History) {
	if in.Place.Pods == nil || in.View.Unasked {
		return
	}
	pods := new(host.Pods)
	pods.Names, pods.IsReplaced = h.Named()
	in.Place.Pods = pods
	urls := slices.Concat(access.Endpoints, slices.Sorted(maps.Keys(pods.Names)))
	found := make([][]probe.Answer, min(len(urls), maxFormer))
	var wg sync.WaitGroup
	for i := range found {
		isAsked := func(a probe.Answer) bool { return a.Endpoint == urls[i] }
		if isGiven := i < len(access.Endpoints); isGiven || !slices.ContainsFunc(in.View.Answers, isAsked) {
			wg.Go(func() { found[i] = askEachAddress(ctx, access, urls[i], isGiven) })
		}
	}
	wg.Wait()
	all := probe.View{Answers: slices.Concat(in.View.Answers, slices.Concat(found...))}
	in.LeftOut = all.Answering()[len(in.View.Answering()):]
}

// askEachAddress returns the answers under the URL's own name, which their certificates must have too.
func askEachAddress(ctx context.Context, access probe.Access, url string, isGiven bool) []probe.Answer {
	login := access.Credentials()
	e, err := login.Parse(url)
	if err != nil {
		return nil
	}
	name, port, _ := net.SplitHostPort(e.Addr)
	lookup, cancel := context.WithTimeout(ctx, login.Bound())
	defer cancel()
	addresses, _ := net.DefaultResolver.LookupHost(lookup, name) // without an address, nobody answers
	if isGiven && len(addresses) == 1 {                          // the survey has asked it
		return nil
	}
	each := probe.Access{TLS: login.TLSFor(e), Timeout: formerLimit}
	if e.Secure {
		each.TLS.ServerName = cmp.Or(each.TLS.ServerName, name)
	}
	if isGiven || e.Secure && each.TLS.RootCAs != nil { // a stranger may have a former member's address
		each.Username, each.Password, each.DialOptions = login.Username, login.Password, login.DialOptions
	}
	for _, ip := range addresses[:min(len(addresses), maxFormer)] {
		each.Endpoints = append(each.Endpoints, net.JoinHostPort(ip, port))
	}
	v, err := probe.Look(ctx, each, probe.Options{GivenOnly: true})
	if err != nil {
		return nil
	}
	for i := range v.Answers {
		v.Answers[i].Endpoint = e.URL
	}
	return v.Answers
}
