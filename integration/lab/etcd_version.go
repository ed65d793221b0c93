package lab

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"
)

// AwaitClusterVersion waits until a member knows the cluster's version. etcd serves clients up to four
// seconds earlier, but a member that joins meanwhile exits with "incompatible with current running cluster".
func (c *Cluster) AwaitClusterVersion(t T) {
	t.Helper()
	Eventually(t, time.Minute, "the cluster's version is decided", func() (all error) {
		for _, m := range c.Members {
			err := checkDecided(m.PeerURL)
			if err == nil {
				return nil
			}
			all = errors.Join(all, err)
		}
		return all
	})
}

func checkDecided(peerURL string) error {
	resp, err := (&http.Client{Timeout: 2 * time.Second}).Get(peerURL + "/version")
	if err != nil {
		return err
	}
	defer func() { _ = resp.Body.Close() }()
	answer, err := io.ReadAll(resp.Body)
	if !strings.Contains(string(answer), `"etcdcluster":"3.`) {
		return errors.Join(fmt.Errorf("%s answers %s", peerURL, answer), err)
	}
	return nil
}
