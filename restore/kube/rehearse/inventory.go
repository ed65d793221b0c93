package rehearse

import (
	"context"
	"encoding/base64"
	"fmt"
	"slices"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"etcd-steward/backup/kit"
	"etcd-steward/internal/term"
	"etcd-steward/restore/kube"
)

// An inventory is what an API server must serve, and the keys that it needs for that.
type inventory struct {
	types     map[string]*storedType
	converted map[string]bool // the types whose CRD has a conversion webhook
	secrets   []secret
}

type objectName struct{ namespace, name string }

type storedObject struct {
	key      string
	revision int64
}

type storedType struct {
	group, resource string
	objects         map[objectName]storedObject
	versions        []string // in which custom resources are stored
}

func (t *storedType) counted() string {
	return fmt.Sprintf("%s of %s", term.Counted(len(t.objects), "object", "objects"),
		kube.Type{Group: t.group, Resource: t.resource})
}

// A secret is a key of encryption at rest, in base64.
type secret struct{ provider, name, value string }

// takeInventory reads all objects. It returns kube.ErrEncrypted if one cannot be decrypted here.
func takeInventory(ctx context.Context, r *kube.Reader, keys Keys) (*inventory, error) {
	all := &inventory{types: map[string]*storedType{}, converted: map[string]bool{}}
	for o, err := range r.Objects(ctx, kube.Query{}) {
		if err != nil {
			return nil, err
		}
		if o.Internal() {
			continue
		}
		if _, err := o.Plain(); err != nil {
			return nil, fmt.Errorf("%s are %w", o.Type(), err)
		}
		if provider, name := kit.EncryptedWith(o.Stored()); provider != "" {
			value := keys.Secret([]byte(o.Key), o.Stored())
			s := secret{provider, name, base64.StdEncoding.EncodeToString(value)}
			if !slices.Contains(all.secrets, s) {
				all.secrets = append(all.secrets, s)
			}
		}
		all.add(o, r.TypeOf(o.Ref).Custom)
	}
	return all, nil
}

func (all *inventory) add(o *kube.Object, custom bool) {
	t := all.types[o.Type()]
	if t == nil {
		t = &storedType{group: o.Group, resource: o.Resource, objects: map[objectName]storedObject{}}
		all.types[o.Type()] = t
	}
	t.objects[objectName{o.Namespace, o.Name}] = storedObject{o.Key, o.Revision}
	// Objects that cannot be decoded are left to the API server.
	if custom {
		if m, err := o.Meta(); err == nil && !slices.Contains(t.versions, m.GroupVersionKind().Version) {
			t.versions = append(t.versions, m.GroupVersionKind().Version)
		}
	}
	if o.Is("apiextensions.k8s.io", "customresourcedefinitions") {
		if u, err := o.Decode(); err == nil {
			strategy, _, _ := unstructured.NestedString(u.Object, "spec", "conversion", "strategy")
			all.converted[o.Name] = strategy == "Webhook"
		}
	}
}
