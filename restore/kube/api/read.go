package api

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	kjson "k8s.io/apimachinery/pkg/util/json"

	"etcd-steward/internal/term"
	"etcd-steward/restore/kube"
)

const (
	pageSize = 500
	// maxResponse holds a page of the largest objects.
	maxResponse = 1 << 30
	// maxRaw bounds responses that a kubelet may have written.
	maxRaw = 64 << 20

	asJSON     = "application/json"
	asMetaList = ";as=PartialObjectMetadataList;g=meta.k8s.io;v=v1,"
	asMetadata = runtime.ContentTypeProtobuf + asMetaList + asJSON + asMetaList + asJSON
)

// ListOptions narrow a list.
type ListOptions struct {
	Namespace      string // "" is all
	Labels, Fields string // selectors
	// Limit reads only one page of this size.
	Limit int
	// Unpaged asks for all objects at once, which API servers answer from their watch cache.
	Unpaged bool
}

// List calls each for the objects of a type, and returns the revision of the list, or 0 if the server's is
// not a number. Errors of each are returned unchanged. A list that outlasts its revision continues at a
// later one.
func (c *Client) List(ctx context.Context, t kube.Type, o ListOptions,
	each func(*unstructured.Unstructured) error,
) (int64, error) {
	return c.readPages(ctx, t, o, asJSON, func(body []byte, at *cursor) (metav1.ListMeta, error) {
		var page struct {
			Metadata metav1.ListMeta   `json:"metadata"`
			Items    []json.RawMessage `json:"items"`
		}
		if err := json.Unmarshal(body, &page); err != nil {
			return page.Metadata, fmt.Errorf("list %s: %w", t, err)
		}
		for _, item := range page.Items {
			u, err := decodeObject(t, item)
			if err == nil && at.advance(u.GetNamespace(), u.GetName()) {
				err = each(u)
			}
			if err != nil {
				return page.Metadata, err
			}
		}
		return page.Metadata, nil
	})
}

// ListMeta is List for metadata alone, which costs both sides much less.
func (c *Client) ListMeta(ctx context.Context, t kube.Type, o ListOptions,
	each func(*metav1.PartialObjectMetadata) error,
) (int64, error) {
	return c.readPages(ctx, t, o, asMetadata, func(body []byte, at *cursor) (metav1.ListMeta, error) {
		var page metav1.PartialObjectMetadataList
		if err := decodeMessage(body, &page); err != nil {
			return page.ListMeta, fmt.Errorf("list %s: %w", t, err)
		}
		for _, item := range page.Items {
			if !at.advance(item.Namespace, item.Name) {
				continue
			}
			item.SetGroupVersionKind(kindOf(t))
			if err := each(&item); err != nil {
				return page.ListMeta, err
			}
		}
		return page.ListMeta, nil
	})
}

func (c *Client) readPages(ctx context.Context, t kube.Type, o ListOptions, accept string,
	page func([]byte, *cursor) (metav1.ListMeta, error),
) (int64, error) {
	query := url.Values{"labelSelector": {o.Labels}, "fieldSelector": {o.Fields}}
	if !o.Unpaged {
		query.Set("limit", strconv.Itoa(cmp.Or(o.Limit, pageSize)))
	}
	var at cursor
	for {
		body, err := c.fetch(ctx, pathOf(t, o.Namespace)+"?"+query.Encode(), accept, maxResponse)
		if token, ok := at.resume(err); ok {
			query.Set("continue", token)
			continue
		}
		if err != nil {
			return 0, fmt.Errorf("list %s: %w", t, err)
		}
		meta, err := page(body, &at)
		switch {
		case err != nil:
			return 0, err
		case meta.Continue == "" || o.Limit > 0:
			revision, _ := strconv.ParseInt(meta.ResourceVersion, 10, 64)
			return revision, nil
		case meta.Continue == query.Get("continue"):
			return 0, fmt.Errorf("list %s: the server repeats a page", t)
		}
		query.Set("continue", meta.Continue)
	}
}

// Get returns one object. API servers read it from etcd, never from their cache.
func (c *Client) Get(ctx context.Context, t kube.Type, namespace, name string) (*unstructured.Unstructured,
	error,
) {
	if name == "" {
		return nil, apierrors.NewNotFound(schema.GroupResource{Group: t.Group, Resource: t.Resource}, name)
	}
	body, err := c.fetch(ctx, pathOf(t, namespace)+"/"+segment(name), asJSON, maxRaw)
	if err != nil {
		return nil, fmt.Errorf("get %s/%s: %w", t, term.Clean(name), err)
	}
	return decodeObject(t, body)
}

// Raw returns the response to a path with its query, such as /readyz?verbose. If the server answers with an
// error, Raw returns the body too.
func (c *Client) Raw(ctx context.Context, path string) ([]byte, error) {
	return c.fetch(ctx, "/"+strings.TrimPrefix(path, "/"), asJSON+",*/*", maxRaw)
}

func (c *Client) fetch(ctx context.Context, path, accept string, limit int64) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet,
		strings.TrimSuffix(c.server.String(), "/")+path, nil)
	if err != nil {
		return nil, err
	}
	req.Header.Set("Accept", accept)
	res, err := c.http.Do(req)
	if err != nil {
		return nil, withoutURL(err)
	}
	defer func() { _ = res.Body.Close() }()
	body, err := io.ReadAll(io.LimitReader(res.Body, limit+1))
	switch {
	case err != nil:
		return nil, err
	case int64(len(body)) > limit:
		return nil, fmt.Errorf("the response exceeds %s", term.Bytes(limit))
	case res.StatusCode != http.StatusOK:
		return body, statusError(res.StatusCode, body)
	}
	return body, nil
}

// statusError returns the error of a response. Its text is bounded and safe to print.
func statusError(code int, body []byte) error {
	var status metav1.Status
	if decodeMessage(body, &status) != nil || status.Status != metav1.StatusFailure {
		status = apierrors.NewGenericServerResponse(code, http.MethodGet, schema.GroupResource{}, "", "", 0,
			false).ErrStatus
		status.Message = fmt.Sprintf("%d %s: %.200s", code, http.StatusText(code), bytes.TrimSpace(body))
	}
	status.Code = cmp.Or(status.Code, int32(code))
	status.Message = term.Clean(fmt.Sprintf("%.1000s", status.Message))
	return &apierrors.StatusError{ErrStatus: status}
}

// decodeMessage decodes JSON, or protobuf in the envelope of Kubernetes.
func decodeMessage(body []byte, into interface{ Unmarshal([]byte) error }) error {
	wrapped, ok := bytes.CutPrefix(body, []byte("k8s\x00"))
	if !ok {
		return json.Unmarshal(body, into)
	}
	var envelope runtime.Unknown
	if err := envelope.Unmarshal(wrapped); err != nil {
		return err
	}
	return into.Unmarshal(envelope.Raw)
}

func decodeObject(t kube.Type, text []byte) (*unstructured.Unstructured, error) {
	u := &unstructured.Unstructured{}
	if err := kjson.Unmarshal(text, &u.Object); err != nil {
		return nil, fmt.Errorf("decode an object of %s: %w", t, err)
	}
	if u.GetKind() == "" { // the items of built-in lists have none
		u.SetGroupVersionKind(kindOf(t))
	}
	return u, nil
}

func kindOf(t kube.Type) schema.GroupVersionKind {
	return schema.GroupVersionKind{Group: t.Group, Version: t.Version, Kind: t.Kind}
}

func pathOf(t kube.Type, namespace string) string {
	path := "/api/" + segment(t.Version)
	if t.Group != "" {
		path = "/apis/" + segment(t.Group) + "/" + segment(t.Version)
	}
	if t.Namespaced && namespace != "" {
		path += "/namespaces/" + segment(namespace)
	}
	return path + "/" + segment(t.Resource)
}
