package act

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"path"
	"slices"
	"time"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
	"etcd-steward/internal/probe"
)

// resume starts the API server, waits until it is ready, and starts the rest of the control plane.
func (j *job) resume(ctx context.Context) error {
	all, err := j.inUse()
	if err != nil {
		return err
	}
	for _, w := range all {
		if err := j.launch(ctx, w); err != nil {
			return err
		}
		if w.Program != "kube-apiserver" {
			continue
		}
		if err := j.awaitReady(ctx, w); err != nil {
			return err
		}
	}
	return nil
}

// inUse returns the parts of the control plane that are to run: of several for one program, those that ran
// before. A unit that was left over beside a static pod stays stopped.
func (j *job) inUse() (all []*host.Workload, err error) {
	var before found
	if err := j.readFound(&before); err != nil {
		return nil, err
	}
	ran := func(w *host.Workload) bool { return slices.Contains(before.Running, keyOf(w)) }
	for _, w := range j.controlPlane() {
		if ran(w) || !slices.ContainsFunc(j.machine.Part(w.Program), ran) {
			all = append(all, w)
		}
	}
	return all, nil
}

// awaitReady waits until the API server of this machine is ready. A virtual address could lead to another
// one.
func (j *job) awaitReady(ctx context.Context, w *host.Workload) error {
	client := &http.Client{Timeout: 5 * time.Second, Transport: &http.Transport{
		DisableKeepAlives: true,
		TLSClientConfig: &tls.Config{
			MinVersion: tls.VersionTLS12,
			// The certificate need not be valid for loopback: it must be that in the API server's file.
			InsecureSkipVerify: true, //nolint:gosec // see VerifyConnection
			VerifyConnection:   func(s tls.ConnectionState) error { return j.verifyOwn(w, s) },
		},
	}}
	defer client.CloseIdleConnections()
	began, told := time.Now(), time.Now()
	for {
		why := askReady(ctx, client, ownURL(w)+"/readyz")
		switch {
		case why == nil:
			j.Say("%s is ready", w.Label())
			return nil
		case time.Since(began) > j.pace.Ready:
			return fail.Hint(fmt.Errorf("%s is not ready after %v: %w", w.Label(), j.pace.Ready, why),
				"check its log (journalctl, or /var/log/pods), then: steward restore run")
		case time.Since(told) > sayEvery:
			j.Say("waiting for %s: %v", w.Label(), why)
			told = time.Now()
		}
		if err := probe.Pause(ctx, j.pace.Poll); err != nil {
			return err
		}
	}
}

// askReady returns nil if the API server is ready, or if it serves and does not tell strangers.
func askReady(ctx context.Context, client *http.Client, url string) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	res, err := client.Do(req)
	if err != nil {
		return err
	}
	if err := res.Body.Close(); err != nil {
		return err
	}
	switch res.StatusCode {
	case http.StatusOK, http.StatusUnauthorized, http.StatusForbidden:
		return nil
	}
	return fmt.Errorf("%s answers %s", url, res.Status)
}

// verifyOwn wants the certificate that an API server shows to be the one in its file.
func (j *job) verifyOwn(w *host.Workload, s tls.ConnectionState) error {
	file := w.Settings["tls-cert-file"].Value
	if file == "" { // it has made one itself
		file = path.Join(cmp.Or(w.Settings["cert-dir"].Value, "/var/run/kubernetes"), "apiserver.crt")
	}
	outside, err := w.HostPath(file)
	if err != nil {
		return err
	}
	text, err := j.machine.Tree().Read(outside)
	if err != nil {
		return err
	}
	block, _ := pem.Decode(text)
	if block == nil || len(s.PeerCertificates) == 0 || !bytes.Equal(block.Bytes, s.PeerCertificates[0].Raw) {
		return errors.New("the API server's certificate is not the one in " + outside)
	}
	return nil
}
