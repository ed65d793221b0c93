package vitals

import (
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"slices"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/client-go/util/keyutil"

	"etcd-steward/internal/hint"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/api"
	"etcd-steward/restore/kube/converge"
)

const (
	checkToken      = "service-account-token"
	checkAccountKey = "service-account-key"
	jwksPath        = "/openid/v1/jwks"
	maxTokens       = 5
	maxTokenSize    = 16 << 10
	keyRemedy       = "add the old public key to --service-account-key-file, and restart kube-apiserver"
)

// A token is a service account token out of the backup. Its value is never printed.
type token struct {
	secret     kube.Ref
	created    int64
	uid, value string
}

func mayHoldToken(o *kube.Object) bool {
	if !o.Is("", "secrets") {
		return false
	}
	meta, err := o.Meta()
	return err == nil && meta.Annotations["kubernetes.io/service-account.name"] != ""
}

// keepToken keeps the newest tokens. Older ones can be signed with a key that was retired on purpose.
func keepToken(tokens []token, ref kube.Ref, created int64, secret kube.Map) []token {
	value, _ := base64.StdEncoding.DecodeString(secret.Text("data.token"))
	if secret.Text("type") != "kubernetes.io/service-account-token" ||
		len(value) > maxTokenSize || strings.Count(string(value), ".") != 2 ||
		secret.Entry("metadata.labels", "kubernetes.io/legacy-token-invalid-since") != "" {
		return tokens
	}
	tokens = append(tokens, token{ref, created, secret.Text("metadata.uid"), string(value)})
	slices.SortFunc(tokens, func(a, b token) int { return cmp.Compare(b.created, a.created) })
	return tokens[:min(len(tokens), maxTokens)]
}

// checkAccounts checks that tokens from before the restore still work. With another key, every object looks
// healthy while every pod is locked out of the API.
func (m *Monitor) checkAccounts(ctx context.Context, servers []*api.Client) (findings []converge.Finding) {
	ask := func(check func(*api.Client) converge.Finding) {
		var answers []converge.Finding
		for _, server := range servers {
			f := check(server)
			if f.State == converge.Failed {
				f.Evidence = append(f.Evidence, "API server "+server.Server(), keyRemedy,
					hint.F("a node kit has the old key: {steward restore kit --host HOST --to DIR}").String())
				f.Next = hint.F("{steward backup kit --list}")
			}
			answers = append(answers, f)
		}
		converge.SortFindings(answers)
		findings = append(findings, answers[0])
	}
	if len(m.tokens) > 0 {
		ask(func(server *api.Client) converge.Finding { return m.reviewTokens(ctx, server) })
	}
	if ids := keyIDs(m.options.AccountKeys); len(ids) > 0 {
		ask(func(server *api.Client) converge.Finding { return m.compareKeys(ctx, server, ids) })
	}
	if len(findings) == 0 {
		return []converge.Finding{{
			Check: checkAccountKey, State: converge.Note, Component: converge.EncryptionKey,
			Message:  "a changed service account key cannot be ruled out",
			Evidence: []string{"the backup has no readable token Secret or node kit with the key"},
		}}
	}
	return findings
}

func (m *Monitor) reviewTokens(ctx context.Context, server *api.Client) converge.Finding {
	t := kube.Type{
		Group: "authentication.k8s.io", Version: "v1", Kind: "TokenReview", Resource: "tokenreviews",
	}
	f := converge.Finding{
		Check: checkToken, State: converge.Note, Component: converge.EncryptionKey,
		Message: "the tokens of the backup have been revoked, and say nothing about the key",
	}
	for _, token := range m.tokens {
		review, err := server.Resource(t, "").Create(ctx, &unstructured.Unstructured{Object: map[string]any{
			"apiVersion": t.APIVersion(), "kind": t.Kind, "spec": map[string]any{"token": token.value},
		}}, metav1.CreateOptions{})
		if err != nil {
			return m.unanswered(checkToken, "create "+t.String(), err)
		}
		answer := kube.Map(review.Object)
		if answer.Bool("status.authenticated") {
			return passed(checkToken, converge.EncryptionKey, "a service account token of the backup is accepted")
		}
		reason := strings.ReplaceAll(answer.Text("status.error"), token.value, "(token)")
		f.Evidence = append(f.Evidence, token.secret.String()+": "+reason)
		if !isRevocation(reason) && !isWithdrawn(ctx, server, token) {
			f.State = converge.Failed
			f.Message = "the tokens of the backup are rejected: the service account key has changed"
		}
	}
	return f
}

// isRevocation reports whether a token was rejected because of its Secret or account, not its signature.
func isRevocation(reason string) bool {
	return slices.ContainsFunc([]string{"invalidated", "deleted", "expired", "does not match", `" not found`},
		func(phrase string) bool { return strings.Contains(reason, phrase) })
}

// isWithdrawn reports whether the Secret of a token has been deleted or replaced. That is the way out for an
// operator who has lost the key.
func isWithdrawn(ctx context.Context, server *api.Client, t token) bool {
	exists := false
	_, err := server.ListMeta(ctx, kube.Builtin("secrets"), byName(t.secret.Namespace, t.secret.Name),
		func(o *metav1.PartialObjectMetadata) error {
			exists = string(o.UID) == t.uid
			return nil
		})
	return err == nil && !exists
}

// keyIDs returns the IDs under which an API server publishes the keys in files.
func keyIDs(files [][]byte) (ids []string) {
	for _, file := range files {
		keys, _ := keyutil.ParsePublicKeysPEM(file)
		for _, key := range keys {
			if der, err := x509.MarshalPKIXPublicKey(key); err == nil {
				sum := sha256.Sum256(der)
				ids = append(ids, base64.RawURLEncoding.EncodeToString(sum[:]))
			}
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

func (m *Monitor) compareKeys(ctx context.Context, server *api.Client, ids []string) converge.Finding {
	type key struct{ Kid string }
	var published struct{ Keys []key }
	body, err := server.Raw(ctx, jwksPath)
	if err == nil {
		err = json.Unmarshal(body, &published)
	}
	if err != nil {
		f := m.unanswered(checkAccountKey, "get "+jwksPath, err)
		if apierrors.IsNotFound(err) { // the issuer is not an HTTPS URL
			f.State, f.Message, f.Next = converge.Note, "the API server does not publish its keys", hint.Text{}
		}
		return f
	}
	f := passed(checkAccountKey, converge.EncryptionKey, "the service account keys of the node kit are accepted")
	for _, id := range ids {
		if !slices.Contains(published.Keys, key{id}) {
			f.Evidence = append(f.Evidence, "key "+id+" of the node kit is not in "+jwksPath)
			f.State, f.Message = converge.Note, "some service account keys of the node kit have been retired"
		}
	}
	if len(f.Evidence) == len(ids) {
		f.State, f.Message = converge.Failed, "the service account key has changed, which locks pods out"
	}
	return f
}
