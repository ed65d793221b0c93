package vitals

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"net"
	"net/url"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"etcd-steward/internal/term"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/converge"
)

const (
	checkWebhook   = "webhook"
	webhookTimeout = 3 * time.Second
	parallelDials  = 16
)

// A webhook is behind either a service or a URL.
type webhook struct {
	name, url, authority string
	service              objectName
	optional             bool // requests succeed without it
}

type externalName string

// sliceFacts are the ready addresses that an EndpointSlice has for its service.
type sliceFacts struct {
	service   objectName
	addresses []string
}

func readSlice(o kube.Map) any {
	s := sliceFacts{service: objectName{
		o.Text("metadata.namespace"), o.Entry("metadata.labels", "kubernetes.io/service-name"),
	}}
	for _, e := range o.Items("endpoints") {
		if e.Get("conditions.ready") == nil || e.Bool("conditions.ready") {
			s.addresses = append(s.addresses, e.Texts("addresses")...)
		}
	}
	return s
}

func readWebhooks(o kube.Map) any {
	var hooks []webhook
	add := func(name string, h kube.Map, optional bool) {
		hooks = append(hooks, webhook{
			name: name, url: h.Text("clientConfig.url"), authority: h.Text("clientConfig.caBundle"),
			service: objectName{
				h.Text("clientConfig.service.namespace"), h.Text("clientConfig.service.name"),
			},
			optional: optional,
		})
	}
	for _, h := range o.Items("webhooks") {
		if len(h.Items("rules")) > 0 {
			add(h.Text("name"), h, h.Text("failurePolicy") == "Ignore")
		}
	}
	// If stored objects need the conversion, their list fails, and that is a finding of its own.
	if h, ok := o.Get("spec.conversion.webhook").(map[string]any); ok && len(o.Items("spec.versions")) > 1 {
		add("for conversion", h, true)
	}
	return hooks
}

// checkWebhooks finds webhooks that are gone before a request runs into them.
func (m *Monitor) checkWebhooks(ctx context.Context) []converge.Finding {
	c := m.cluster
	if c.unread[typeServices] || c.unread[typeSlices] || c.unread[typeValidating] || c.unread[typeMutating] {
		return nil
	}
	dialed := map[webhook]*error{}
	var group errgroup.Group
	group.SetLimit(parallelDials)
	for _, config := range c.webhookConfigs() {
		for _, h := range factsOf[[]webhook](config) {
			if h.url == "" || dialed[h] != nil {
				continue
			}
			result := new(error)
			dialed[h] = result
			group.Go(func() error {
				*result = dialWebhook(ctx, h)
				return nil
			})
		}
	}
	_ = group.Wait()
	onMaster := len(dialed) > 0 && m.isOnMaster(ctx)
	return c.judgeWebhooks(func(h webhook) error { return *dialed[h] }, onMaster)
}

func (c *cluster) webhookConfigs() (configs []*item) {
	for _, typ := range []string{typeValidating, typeMutating, typeCRDs} {
		for _, it := range c.live[typ] {
			if len(factsOf[[]webhook](it)) > 0 {
				configs = append(configs, it)
			}
		}
	}
	return configs
}

func (c *cluster) readyAddresses() map[objectName][]string {
	ready := map[objectName][]string{}
	for _, it := range c.live[typeSlices] {
		s := factsOf[sliceFacts](it)
		ready[s.service] = append(ready[s.service], s.addresses...)
	}
	return ready
}

// isOnMaster reports whether this machine sees the network as an API server does.
func (m *Monitor) isOnMaster(ctx context.Context) bool {
	servers := m.cluster.readyAddresses()[objectName{"default", "kubernetes"}]
	if u, err := url.Parse(m.options.Client.Server()); err == nil {
		servers = append(servers, u.Hostname())
	}
	return slices.ContainsFunc(servers, func(host string) bool {
		// Only a local address can be bound. The interfaces do not list those that a route makes local.
		conn, err := new(net.ListenConfig).ListenPacket(ctx, "udp", net.JoinHostPort(host, "0"))
		return err == nil && conn.Close() == nil
	})
}

// dialWebhook makes the TLS handshake that an API server would. It sends no request and no credentials.
func dialWebhook(ctx context.Context, h webhook) error {
	u, err := url.Parse(h.url)
	if err != nil {
		return errors.New("its URL is invalid")
	}
	verified := false
	config := &tls.Config{MinVersion: tls.VersionTLS12, VerifyConnection: func(tls.ConnectionState) error {
		verified = true
		return nil
	}}
	if bundle, _ := base64.StdEncoding.DecodeString(h.authority); len(bundle) > 0 {
		config.RootCAs = x509.NewCertPool()
		config.RootCAs.AppendCertsFromPEM(bundle)
	}
	ctx, cancel := context.WithTimeout(ctx, webhookTimeout)
	defer cancel()
	dialer := tls.Dialer{Config: config}
	conn, err := dialer.DialContext(ctx, "tcp", net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), "443")))
	if conn != nil {
		_ = conn.Close()
	}
	if verified { // the rest of the handshake fails if the webhook demands a client certificate
		return nil
	}
	return err
}

// judgeWebhooks returns the worst finding of each configuration. A required webhook that is gone rejects
// writes, so it is a fault even if the backup had it.
func (c *cluster) judgeWebhooks(dialed func(webhook) error, onMaster bool) (findings []converge.Finding) {
	ready, count := c.readyAddresses(), 0
	for _, config := range c.webhookConfigs() {
		var faults []converge.Finding
		for _, h := range factsOf[[]webhook](config) {
			count++
			f := converge.Finding{
				Check: checkWebhook, State: converge.Failed, Component: converge.Webhook, Object: config.ref,
				Message: "webhook " + h.name + " is unreachable", Next: c.env.Command("describe", config.ref),
			}
			ref := kube.Ref{Resource: typeServices, Namespace: h.service.namespace, Name: h.service.name}
			switch service := c.live[typeServices][h.service]; {
			case h.url != "" && dialed(h) == nil, len(ready[h.service]) > 0 && service != nil:
				continue
			case h.url != "" && !onMaster:
				f.State, f.Evidence = converge.NotChecked, []string{dialed(h).Error()}
				f.Message += " from this machine; run the check on a master"
			case h.url != "":
				f.Evidence = []string{dialed(h).Error()}
			case service == nil:
				f.Evidence = []string{ref.String() + " does not exist"}
			case factsOf[externalName](service) != "":
				f.State, f.Message = converge.Note, "webhook "+h.name+" has an ExternalName and was not probed"
			default:
				f.State, f.Evidence = converge.Waiting, []string{ref.String() + " has no ready endpoint"}
				f.Next = c.env.Command("get", kube.Ref{Resource: typePods, Namespace: ref.Namespace})
			}
			if h.optional {
				f.State = converge.Note
			} else if f.State == converge.Failed {
				f.Evidence = append(f.Evidence, "failurePolicy is Fail, so matching requests are rejected",
					"start the webhook, or else remove its configuration, which lifts its policy")
				f = c.env.AdviseDeletion(f, config.ref)
			}
			faults = append(faults, f)
		}
		converge.SortFindings(faults)
		findings = append(findings, faults[:min(len(faults), 1)]...)
	}
	if count > 0 && len(findings) == 0 {
		return []converge.Finding{
			passed(checkWebhook, converge.Webhook,
				term.Counted(count, "webhook has", "webhooks have")+" a server"),
		}
	}
	return findings
}
