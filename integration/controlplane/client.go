package controlplane

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/util/json"
	"sigs.k8s.io/yaml"

	"etcd-steward/integration/lab"
)

const applyPatch = "application/apply-patch+yaml"

// ErrNotFound is returned for the status 404.
var ErrNotFound = errors.New("not found")

// An Object is an answer of the API.
type Object = unstructured.Unstructured

// A Client talks to one API server as the field manager "lab". It shares no code with the client under test.
// Paths are the API's, as in "/apis/apps/v1/namespaces/shop/deployments/web". Bodies are YAML or JSON.
type Client struct {
	URL string

	http      *http.Client
	token     string
	resources sync.Map // metav1.APIResource by apiVersion and kind
}

// NewClient returns a Client with a bearer token.
func NewClient(t lab.T, url string, ca *lab.CA, token string) *Client {
	t.Helper()
	transport := &http.Transport{TLSClientConfig: lab.ClientTLS(t, ca, lab.Pair{}), MaxIdleConnsPerHost: 16}
	t.Cleanup(transport.CloseIdleConnections)
	return &Client{URL: url, token: token, http: &http.Client{Transport: transport, Timeout: time.Minute}}
}

func (c *Client) send(ctx context.Context, method, path, contentType string, body []byte) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, method, c.URL+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Authorization", "Bearer "+c.token)
	req.Header.Set("Content-Type", contentType)
	req.Header.Set("User-Agent", "lab")
	res, err := c.http.Do(req)
	if err != nil {
		return nil, err
	}
	defer func() { _ = res.Body.Close() }()
	reply, err := io.ReadAll(res.Body)
	switch {
	case res.StatusCode == http.StatusNotFound:
		return nil, fmt.Errorf("%w: %s", ErrNotFound, reply)
	case res.StatusCode >= http.StatusMultipleChoices:
		return nil, fmt.Errorf("%s: %s", res.Status, reply)
	}
	return reply, err
}

// Do sends one request. PATCH is a JSON merge patch.
func (c *Client) Do(ctx context.Context, method, path, body string) (o *Object, err error) {
	var data []byte
	if body != "" {
		if data, err = yaml.YAMLToJSON([]byte(body)); err != nil {
			return nil, err
		}
	}
	contentType := "application/json"
	if method == http.MethodPatch {
		contentType = "application/merge-patch+json"
	}
	if data, err = c.send(ctx, method, path, contentType, data); err != nil {
		return nil, err
	}
	o = &Object{}
	return o, json.Unmarshal(data, &o.Object)
}

func (c *Client) mustDo(t lab.T, method, path, body string) *Object {
	t.Helper()
	o, err := c.Do(t.Context(), method, path, body)
	check(t, method+" "+path, err)
	return o
}

// Get returns an object, or nil if it does not exist.
func (c *Client) Get(t lab.T, path string) *Object {
	t.Helper()
	o, err := c.Do(t.Context(), http.MethodGet, path, "")
	if !errors.Is(err, ErrNotFound) {
		check(t, "GET "+path, err)
	}
	return o
}

// List returns a collection. The path can have a query, such as "?labelSelector=app=web".
func (c *Client) List(t lab.T, path string) []Object {
	t.Helper()
	list, err := c.Await(t, path, nil).ToList() // a cache that is still being filled answers 429
	check(t, "list "+path, err)
	return list.Items
}

// Create posts an object to a collection.
func (c *Client) Create(t lab.T, path, body string) *Object {
	t.Helper()
	return c.mustDo(t, http.MethodPost, path, body)
}

// Patch sends a merge patch, as in "spec: {replicas: 5}".
func (c *Client) Patch(t lab.T, path, patch string) *Object {
	t.Helper()
	return c.mustDo(t, http.MethodPatch, path, patch)
}

// Delete deletes an object, and its dependents in the background. It does not wait.
func (c *Client) Delete(t lab.T, path string) {
	t.Helper()
	c.mustDo(t, http.MethodDelete, path, "propagationPolicy: Background")
}

// Apply applies YAML documents in order, on the server side. It waits for a custom resource's type to be
// served, and for a pod's service account.
func (c *Client) Apply(t lab.T, documents string) {
	t.Helper()
	c.ApplyIn(t, "default", documents)
}

// ApplyIn is Apply with another namespace for the objects that name none.
func (c *Client) ApplyIn(t lab.T, namespace, documents string) {
	t.Helper()
	for text := range strings.SplitSeq(documents, "\n---\n") {
		var o Object
		check(t, "parse "+text, yaml.Unmarshal([]byte(text), &o.Object))
		if len(o.Object) == 0 {
			continue
		}
		path := c.locate(t, &o, namespace) + "?force=true&fieldManager=lab"
		Eventually(t, "apply "+path, func() error {
			_, err := c.send(t.Context(), http.MethodPatch, path, applyPatch, []byte(text))
			if err != nil && !strings.Contains(err.Error(), "error looking up service account") {
				t.Fatalf("apply %s: %v", path, err)
			}
			return err
		})
	}
}

// locate returns the path of an object.
func (c *Client) locate(t lab.T, o *Object, namespace string) string {
	t.Helper()
	path := "/apis/" + o.GetAPIVersion()
	if o.GetAPIVersion() == "v1" {
		path = "/api/v1"
	}
	if o.GetKind() == "CustomResourceDefinition" {
		c.resources.Clear() // its type may be known from before it was deleted
	}
	known, ok := c.resources.Load(o.GroupVersionKind())
	if !ok {
		Eventually(t, "discover "+o.GetKind(), func() (err error) {
			known, err = c.discover(t.Context(), path, o.GetKind())
			return err
		})
		c.resources.Store(o.GroupVersionKind(), known)
	}
	resource, _ := known.(metav1.APIResource)
	if resource.Namespaced {
		path += "/namespaces/" + cmp.Or(o.GetNamespace(), namespace)
	}
	return path + "/" + resource.Name + "/" + o.GetName()
}

func (c *Client) discover(ctx context.Context, path, kind string) (metav1.APIResource, error) {
	var list metav1.APIResourceList
	data, err := c.send(ctx, http.MethodGet, path, "", nil)
	if err == nil {
		err = json.Unmarshal(data, &list)
	}
	for _, r := range list.APIResources {
		if r.Kind == kind && !strings.Contains(r.Name, "/") {
			return r, nil
		}
	}
	return metav1.APIResource{}, cmp.Or(err, ErrNotFound)
}

// Await waits until an object exists and satisfies cond, which can be nil. It returns the object.
func (c *Client) Await(t lab.T, path string, cond func(*Object) bool) (o *Object) {
	t.Helper()
	Eventually(t, "await "+path, func() (err error) {
		if o, err = c.Do(t.Context(), http.MethodGet, path, ""); err == nil && cond != nil && !cond(o) {
			o.SetManagedFields(nil)
			return fmt.Errorf("last seen as %v", o.Object)
		}
		return err
	})
	return o
}

// AwaitField waits until Field of an object is what want prints as.
func (c *Client) AwaitField(t lab.T, path, field string, want any) *Object {
	t.Helper()
	return c.Await(t, path, func(o *Object) bool { return Field(o, field) == fmt.Sprint(want) })
}

// AwaitGone waits until an object does not exist.
func (c *Client) AwaitGone(t lab.T, path string) {
	t.Helper()
	Eventually(t, "await the deletion of "+path, func() error {
		_, err := c.Do(t.Context(), http.MethodGet, path, "")
		if errors.Is(err, ErrNotFound) {
			return nil
		}
		return cmp.Or(err, errors.New("the object still exists"))
	})
}

// Field prints a field, or returns "" if it or the object is absent. An element of a list is named by its
// index, name or type: "spec.containers.0.image", "status.conditions.Ready.status".
func Field(o *Object, field string) string {
	if o == nil {
		return ""
	}
	var value any = o.Object
	for step := range strings.SplitSeq(field, ".") {
		if value = child(value, step); value == nil {
			return ""
		}
	}
	return fmt.Sprint(value)
}

func child(value any, step string) any {
	switch v := value.(type) {
	case map[string]any:
		return v[step]
	case []any:
		for i, element := range v {
			if fmt.Sprint(i) == step || child(element, "name") == step || child(element, "type") == step {
				return element
			}
		}
	}
	return nil
}

// Eventually is lab.Eventually with Patience, and with longer pauses: requests are expensive.
func Eventually(t lab.T, what string, cond func() error) {
	t.Helper()
	lab.Eventually(t, Patience, what, func() error {
		err := cond()
		if err != nil {
			time.Sleep(150 * time.Millisecond)
		}
		return err
	})
}
