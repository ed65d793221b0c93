package machines

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"

	"etcd-steward/integration/lab"
	"etcd-steward/internal/wait"
)

// An APIWriter creates ConfigMaps through every API server of kubeadm, five times a second.
type APIWriter struct {
	stop    func()
	writers sync.WaitGroup

	mu      sync.Mutex
	names   []string // that were acknowledged
	last    time.Time
	longest time.Duration
}

// WriteThroughAPI returns once the first write is acknowledged. The writer ends with Finish, or the test.
func WriteThroughAPI(t lab.T, masters ...*Machine) *APIWriter {
	t.Helper()
	config, err := clientcmd.RESTConfigFromKubeConfig([]byte(masters[0].ReadFile(t, "/etc/kubernetes/admin.conf")))
	if err != nil {
		t.Fatalf("read admin.conf: %v", err)
	}
	config.Timeout = 2 * time.Second
	client, err := rest.HTTPClientFor(config)
	if err != nil {
		t.Fatalf("use admin.conf: %v", err)
	}
	ctx, stop := context.WithCancel(t.Context())
	w := &APIWriter{stop: stop}
	for _, m := range masters {
		w.writers.Go(func() {
			for wait.Sleep(ctx, 200*time.Millisecond) == nil {
				w.create(ctx, client, m)
			}
		})
	}
	w.awaitWrite(t)
	return w
}

func (w *APIWriter) create(ctx context.Context, client *http.Client, m *Machine) {
	name := fmt.Sprint("written-", m.Name, "-", time.Now().UnixMilli())
	req, err := http.NewRequestWithContext(ctx, http.MethodPost,
		"https://"+m.IP+":6443/api/v1/namespaces/default/configmaps",
		strings.NewReader(`{"metadata": {"name": "`+name+`"}}`))
	if err != nil {
		return
	}
	req.Header.Set("Content-Type", "application/json")
	resp, err := client.Do(req)
	if err != nil {
		return
	}
	_, _ = io.Copy(io.Discard, resp.Body)
	_ = resp.Body.Close()
	if resp.StatusCode != http.StatusCreated {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.names) > 0 {
		w.longest = max(w.longest, time.Since(w.last))
	}
	w.names, w.last = append(w.names, name), time.Now()
}

func (w *APIWriter) awaitWrite(t lab.T) {
	t.Helper()
	began := time.Now()
	lab.Eventually(t, 5*time.Minute, "an API server takes a write", func() error {
		w.mu.Lock()
		defer w.mu.Unlock()
		if w.last.Before(began) {
			return fmt.Errorf("none since %s", w.last.Format(time.TimeOnly))
		}
		return nil
	})
}

// Written returns the names of the ConfigMaps that were acknowledged so far.
func (w *APIWriter) Written() []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.names)
}

// Finish waits for one more write, and returns the longest time between two.
func (w *APIWriter) Finish(t lab.T) (away time.Duration) {
	t.Helper()
	w.awaitWrite(t)
	w.stop()
	w.writers.Wait()
	return w.longest
}
