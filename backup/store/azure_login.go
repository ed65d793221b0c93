package store

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/Azure/azure-sdk-for-go/sdk/azcore"
	"github.com/Azure/azure-sdk-for-go/sdk/azcore/policy"
	"github.com/Azure/azure-sdk-for-go/sdk/azidentity"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/container"

	"etcd-steward/internal/hint"
	"etcd-steward/internal/input"
)

const (
	// azureVersion has all that the store uses. Azurite refuses the SDK's own version, which is newer.
	azureVersion = "2023-11-03"
	// tokenTimeout bounds one request to a token service.
	tokenTimeout = 30 * time.Second
)

// azureLogin authorizes requests in the one way that is configured, and follows the file of the secret.
type azureLogin struct {
	settings AzureSettings
	next     http.RoundTripper
	key      *container.SharedKeyCredential // nil without an account key

	mu      sync.Mutex
	secret  string
	renewed time.Time
}

func (l *azureLogin) newClient(containerURL string, opts S3Options) (_ *container.Client, err error) {
	o := &container.ClientOptions{ClientOptions: azureClientOptions(l, 0)}
	o.PerCallPolicies = []policy.Policy{azureRequests{}}
	switch {
	case l.settings.KeyFile != "":
		if l.key, err = container.NewSharedKeyCredential(l.settings.Account, l.secret); err != nil {
			return nil, err
		}
		return container.NewClientWithSharedKeyCredential(containerURL, l.key, o)
	case l.settings.SASTokenFile != "":
		return container.NewClientWithNoCredential(containerURL, o)
	}
	identity, err := newIdentity(l.settings, opts)
	if err != nil {
		return nil, err
	}
	return container.NewClient(containerURL, tokenSource{identity}, o)
}

// azureClientOptions leave retries to the retrier, which knows whether an attempt may have been executed.
func azureClientOptions(transport http.RoundTripper, timeout time.Duration) azcore.ClientOptions {
	return azcore.ClientOptions{
		Retry:     policy.RetryOptions{MaxRetries: -1},
		Telemetry: policy.TelemetryOptions{ApplicationID: "etcd-steward"},
		Transport: &http.Client{
			Transport: transport, Timeout: timeout,
			CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		},
	}
}

// newIdentity sends nothing yet. The SDK's chain of credentials is never used, since it tries every source.
func newIdentity(s AzureSettings, opts S3Options) (azcore.TokenCredential, error) {
	direct := &http.Transport{
		DialContext: (&net.Dialer{Timeout: dialTimeout}).DialContext, DisableKeepAlives: true,
	}
	transport := http.RoundTripper(direct)
	if opts.Transport != nil {
		transport = opts.Transport(direct)
	}
	client := azureClientOptions(transport, tokenTimeout)
	if s.Identity == AzureWorkloadIdentity {
		direct.Proxy = http.ProxyFromEnvironment // never for the metadata service, which is the machine's own
		return azidentity.NewWorkloadIdentityCredential(&azidentity.WorkloadIdentityCredentialOptions{
			ClientOptions: client, ClientID: s.ClientID, DisableInstanceDiscovery: true,
		})
	}
	o := &azidentity.ManagedIdentityCredentialOptions{ClientOptions: client}
	if s.ClientID != "" {
		o.ID = azidentity.ClientID(s.ClientID)
	}
	return azidentity.NewManagedIdentityCredential(o)
}

// startFromKey has the name at which a listing begins. The flat listing of azblob 1.8.0 drops its StartFrom.
type startFromKey struct{}

// azureRequests completes requests before they are signed.
type azureRequests struct{}

// Do implements policy.Policy.
func (azureRequests) Do(req *policy.Request) (*http.Response, error) {
	raw := req.Raw()
	raw.Header["x-ms-version"] = []string{azureVersion} //nolint:staticcheck // in the SDK's spelling
	if name, ok := raw.Context().Value(startFromKey{}).(string); ok {
		raw.URL.RawQuery += "&startFrom=" + url.QueryEscape(name)
	}
	return req.Next()
}

// RoundTrip adds the SAS token below the SDK and the HTTP client, whose errors and logs repeat URLs. It also
// checks that the answer is Azure's: a login page with status 200 must not pass for a blob.
func (l *azureLogin) RoundTrip(req *http.Request) (*http.Response, error) {
	sent := req
	if token := l.token(); token != "" {
		sent = req.Clone(req.Context())
		sent.URL.RawQuery = strings.TrimPrefix(sent.URL.RawQuery+"&"+token, "&")
	}
	resp, err := l.next.RoundTrip(sent)
	if err != nil {
		return nil, err
	}
	resp.Request = req
	if !isRedirect(resp) && resp.Header.Get("X-Ms-Request-Id")+resp.Header.Get("X-Ms-Error-Code") != "" {
		return resp, nil
	}
	_ = resp.Body.Close()
	resp.Body = http.NoBody // a proxy's page may repeat the URL
	strange := newStrangeAnswer(req, resp)
	if strange.kind == NotS3 || isRedirect(resp) {
		strange.kind, strange.text = Unreachable, "not Azure Blob Storage: "+strange.text
		strange.hint = hintAzureConnect.text(serverURL(req.URL.Scheme, req.URL.Host))
	}
	return nil, strange
}

// token returns the SAS token; "" for another login.
func (l *azureLogin) token() string {
	if l.settings.SASTokenFile == "" {
		return ""
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.secret
}

// renew reports whether a request that was refused would now have another secret. While the file is
// unreadable or half written, the old secret stays.
func (l *azureLogin) renew(_ context.Context, f failure) bool {
	file := l.settings.SecretFile()
	if f.kind != BadCredentials && f.kind != Denied || file == "" || input.IsPipe(file) {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	secret, err := l.settings.ReadSecret()
	if err == nil && secret != l.secret && (l.key == nil || l.key.SetAccountKey(secret) == nil) {
		l.secret, l.renewed = secret, time.Now()
	}
	return time.Since(l.renewed) < renewedWithin
}

// hint is the next step after the login has failed.
func (l *azureLogin) hint() hint.Text {
	switch l.settings.Identity {
	case AzureWorkloadIdentity:
		return hintAzureWorkload.text()
	case AzureManagedIdentity:
		return hintAzureManaged.text()
	}
	return hintAzureLogin.text()
}

// tokenSource marks the errors of a token service, which are not the store's.
type tokenSource struct{ identity azcore.TokenCredential }

// GetToken implements azcore.TokenCredential.
func (s tokenSource) GetToken(ctx context.Context, o policy.TokenRequestOptions) (azcore.AccessToken, error) {
	token, err := s.identity.GetToken(ctx, o)
	if err == nil {
		return token, nil
	}
	f := failure{kind: BadCredentials, transient: true, notSent: true, refused: true}
	if refusal, ok := errors.AsType[*azidentity.AuthenticationFailedError](err); !ok {
		f.transient = false // the machine has no identity
	} else if answer := refusal.RawResponse; answer != nil {
		// The metadata service answers 410 while it is updated.
		if f.transient = isBusy(answer.StatusCode, nil) || answer.StatusCode == http.StatusGone; f.transient {
			f.kind, f.notSent = Unavailable, false
		}
	}
	text, _, _ := strings.Cut(err.Error(), "To troubleshoot")
	text = strings.Join(strings.Fields(strings.ReplaceAll(text, "--", "")), " ") // without the SDK's rulers
	return token, &strangeAnswer{f, "get a token: " + text[:min(len(text), 600)]}
}
