package api

import (
	"context"
	"errors"
	"fmt"

	"golang.org/x/sync/errgroup"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
	"etcd-steward/restore/kube"
)

// ErrOtherCluster is returned if an API server does not serve the cluster that was backed up.
var ErrOtherCluster = errors.New("belongs to another cluster")

// Access is one verb on a type, or on one object.
type Access struct {
	Verb        string `json:"verb"`
	Group       string `json:"group,omitempty"`
	Resource    string `json:"resource"`
	Subresource string `json:"subresource,omitempty"`
	Namespace   string `json:"namespace,omitempty"`
	Name        string `json:"name,omitempty"`
}

// String returns, for example, "patch deployments.apps web in namespace shop".
func (a Access) String() string {
	text := a.Verb + " " + a.Resource
	for _, part := range [][2]string{
		{".", a.Group}, {"/", a.Subresource}, {" ", a.Name}, {" in namespace ", a.Namespace},
	} {
		if part[1] != "" {
			text += part[0] + part[1]
		}
	}
	return term.Clean(text)
}

// Missing returns the permissions that the user lacks, in their order. It changes nothing.
func (c *Client) Missing(ctx context.Context, wanted []Access) (missing []Access, err error) {
	allowed := make([]bool, len(wanted))
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(8)
	for i, a := range wanted {
		group.Go(func() (err error) {
			allowed[i], err = c.isAllowed(ctx, a)
			return err
		})
	}
	if err := group.Wait(); err != nil {
		return nil, err
	}
	for i, a := range wanted {
		if !allowed[i] {
			missing = append(missing, a)
		}
	}
	return missing, nil
}

func (c *Client) isAllowed(ctx context.Context, a Access) (bool, error) {
	reviews := kube.Type{
		Group: "authorization.k8s.io", Version: "v1", Kind: "SelfSubjectAccessReview",
		Resource: "selfsubjectaccessreviews",
	}
	review := &unstructured.Unstructured{Object: map[string]any{
		"spec": map[string]any{"resourceAttributes": a},
	}}
	review.SetGroupVersionKind(kindOf(reviews))
	review, err := c.Resource(reviews, "").Create(ctx, review, metav1.CreateOptions{})
	if err != nil {
		return false, fmt.Errorf("check the permission to %s: %w", a, withoutURL(err))
	}
	allowed, _, err := unstructured.NestedBool(review.Object, "status", "allowed")
	return allowed, err
}

// CheckCluster refuses (ErrOtherCluster, fail.Unsafe) unless the namespace kube-system has the UID that it
// has in the backup. An empty uid proves nothing, and is refused too, without ErrOtherCluster.
func (c *Client) CheckCluster(ctx context.Context, uid string) error {
	if uid == "" {
		return fail.Refused(errors.New("cannot identify the cluster: namespace kube-system is unreadable "+
			"in the backup"), "if namespaces are encrypted at rest, pass --encryption-config FILE")
	}
	live, err := c.Get(ctx, kube.Type{Version: "v1", Kind: "Namespace", Resource: "namespaces"}, "",
		metav1.NamespaceSystem)
	if err != nil {
		return c.Explain(err)
	}
	if string(live.GetUID()) != uid {
		return fail.Refused(fmt.Errorf("API server %s %w: kube-system has UID %.40s, and %.40s in the backup",
			c.Server(), ErrOtherCluster, term.Clean(string(live.GetUID())), term.Clean(uid)),
			hint.F("pass the --kubeconfig or --context of the cluster that was backed up; to list contexts: %s",
				c.Kubectl("config", "get-contexts")))
	}
	return nil
}
