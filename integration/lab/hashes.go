package lab

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"time"
)

var computedMetric = regexp.MustCompile(`\netcd_mvcc_hash_rev_duration_seconds_count (\d+)`)

// ComputedHashes returns how many hashes the members have computed on request since they started. They must
// not use TLS.
func (c *Cluster) ComputedHashes(t T) (sum int) {
	t.Helper()
	for _, endpoint := range c.Endpoints() {
		resp, err := http.Get(endpoint + "/metrics")
		if err != nil {
			t.Fatalf("%v", err)
		}
		page, err := io.ReadAll(resp.Body)
		_ = resp.Body.Close()
		count := computedMetric.FindSubmatch(page)
		if err != nil || count == nil {
			t.Fatalf("%s does not count its hashes: %v", endpoint, err)
		}
		n, _ := strconv.Atoi(string(count[1]))
		sum += n
	}
	return sum
}

// Diverge restarts member i with a stored value changed to upper case. etcd does not notice.
func (c *Cluster) Diverge(t T, i int, value string) {
	t.Helper()
	c.WaitHealthy(t) // its linearizable reads wait until the member has the value
	c.Stop(i)
	path, old := filepath.Join(c.DataDir(i), "member", "snap", "db"), []byte(value)
	db, err := os.ReadFile(path)
	if err != nil || !bytes.Contains(db, old) {
		t.Fatalf("%q not found in %s: %v", value, path, err)
	}
	if err := os.WriteFile(path, bytes.ReplaceAll(db, old, bytes.ToUpper(old)), 0o600); err != nil {
		t.Fatalf("%v", err)
	}
	c.Restart(t, i)
	c.WaitHealthy(t)
}

// FillLarge writes just so much that steward asks for no new hash by default.
func (c *Cluster) FillLarge(t T) {
	t.Helper()
	cli, value := c.Client(t), string(make([]byte, 1<<20))
	for i := range 50 {
		if _, err := cli.Put(t.Context(), "large/"+strconv.Itoa(i), value); err != nil {
			t.Fatalf("put: %v", err)
		}
	}
	for _, endpoint := range c.Endpoints() {
		Eventually(t, time.Minute, "the member has committed the values", func() error {
			st, err := cli.Status(t.Context(), endpoint)
			if err == nil && st.DbSizeInUse < 50<<20 {
				return fmt.Errorf("%d bytes in use", st.DbSizeInUse)
			}
			return err
		})
	}
}
