package probe

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"time"
)

// dialPeers connects to the peer URLs of all members that answer, and says nothing there: only members may.
// If most members are silent although there is a quorum, it tries theirs too.
func (v *View) dialPeers(ctx context.Context, a Access) {
	ctx, cancel := context.WithTimeout(ctx, a.Credentials().Bound())
	defer cancel()
	var wg sync.WaitGroup
	members, minority := v.Agreed().Members, v.SeesMinority()
	errs := make([]error, len(members))
	for i, m := range members {
		if minority || v.ByID(m.ID) != nil {
			wg.Go(func() { errs[i] = dialAny(ctx, m.PeerURLs) })
		}
	}
	wg.Wait()
	v.SilentPeers = map[uint64]error{}
	for i, m := range members {
		answer := v.ByID(m.ID)
		switch {
		case answer != nil:
			answer.PeerErr, answer.PeerAsked = errs[i], len(m.PeerURLs) > 0
		case errs[i] != nil:
			v.SilentPeers[m.ID] = errs[i]
		}
	}
}

// dialAny returns why none of the URLs can be connected to, or nil if one can.
func dialAny(ctx context.Context, urls []string) (err error) {
	for _, raw := range urls {
		u, e := url.Parse(raw)
		if e != nil {
			err = e
			continue
		}
		conn, e := (&net.Dialer{}).DialContext(ctx, "tcp", u.Host)
		if e == nil {
			_ = conn.Close()
			return nil
		}
		err = fmt.Errorf("%s: %w", raw, e)
	}
	return err
}

// Greet requests the members from a peer URL, as etcd does when it joins. A member answers also without a
// quorum. It returns the ID of that member's cluster, and how far its clock is ahead.
func Greet(ctx context.Context, peerURL string, conf *tls.Config, limit time.Duration) (
	uint64, time.Duration, error,
) {
	header, _, err := askPeer(ctx, peerURL, conf, limit)
	if err != nil {
		return 0, 0, err
	}
	id, _ := strconv.ParseUint(header.Get(clusterHeader), 16, 64) // askPeer has checked it
	at, err := http.ParseTime(header.Get("Date"))
	if err != nil {
		return id, 0, nil //nolint:nilerr // a proxy removed the time
	}
	skew := time.Until(at)
	if skew.Abs() <= time.Second { // the resolution of the header
		skew = 0
	}
	return id, skew, nil
}

// MembersAtPeer is Greet for the member list.
func MembersAtPeer(ctx context.Context, peerURL string, conf *tls.Config, limit time.Duration) (
	members []Member, _ error,
) {
	_, members, err := ClusterAtPeer(ctx, peerURL, conf, limit)
	return members, err
}

// ClusterAtPeer is Greet and MembersAtPeer in one request.
func ClusterAtPeer(ctx context.Context, peerURL string, conf *tls.Config, limit time.Duration) (
	id uint64, members []Member, _ error,
) {
	header, body, err := askPeer(ctx, peerURL, conf, limit)
	if err != nil {
		return 0, nil, err
	}
	id, _ = strconv.ParseUint(header.Get(clusterHeader), 16, 64) // askPeer has checked it
	err = json.Unmarshal(body, &members)
	return id, members, err
}

const clusterHeader = "X-Etcd-Cluster-ID"

func askPeer(ctx context.Context, peerURL string, conf *tls.Config, limit time.Duration) (
	http.Header, []byte, error,
) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	tr := &http.Transport{TLSClientConfig: conf, DisableKeepAlives: true} // and no proxy
	defer tr.CloseIdleConnections()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, strings.TrimRight(peerURL, "/")+"/members",
		nil)
	if err != nil {
		return nil, nil, err
	}
	resp, err := tr.RoundTrip(req)
	if err != nil {
		return nil, nil, err
	}
	defer func() { _ = resp.Body.Close() }()
	body, err := io.ReadAll(io.LimitReader(resp.Body, 1<<20))
	if err != nil {
		return nil, nil, err
	}
	_, err = strconv.ParseUint(resp.Header.Get(clusterHeader), 16, 64)
	if err != nil {
		return nil, nil, fmt.Errorf("%s is not an etcd peer (HTTP %d)", peerURL, resp.StatusCode)
	}
	return resp.Header, body, nil
}
