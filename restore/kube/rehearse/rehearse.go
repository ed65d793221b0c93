// Package rehearse starts a scratch kube-apiserver on the scratch etcd of a drill, and reads every object
// through it.
//
// The server holds production's secrets and configuration, so it is confined. It listens on loopback, and
// accepts only a random token that is in a private directory. It trusts none of production's certificates and
// tokens. It cannot reach webhooks, aggregated APIs, nodes or key management services.
package rehearse

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strconv"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"etcd-steward/backup/damage"
	"etcd-steward/backup/kit"
	"etcd-steward/backup/query"
	"etcd-steward/backup/revision"
	"etcd-steward/internal/term"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/api"
)

// Keys are those of encryption at rest.
type Keys interface {
	kube.Decrypter
	// Secret returns the key that opens a value; nil if none does.
	Secret(key, value []byte) []byte
}

// Options name the server and its etcd.
type Options struct {
	// Program is the path of kube-apiserver; "" if there is none.
	Program string
	// Dir is the server's private working directory. EtcdURL leads to etcd from there.
	Dir, EtcdURL string
	KV           clientv3.KV
	Revision     revision.Revision
	// Prefix is the API server's --etcd-prefix; "" detects it.
	Prefix string
	Keys   Keys
	// Note receives details, which can name objects.
	Note func(format string, a ...any)
}

// A Result counts the objects of a rehearsal.
type Result struct {
	// Objects were served as they are stored. Skipped are those that this server cannot be asked for.
	Objects, Skipped int64
	// NotRehearsed is why no object was read.
	NotRehearsed string
}

// Run returns an error of package damage if the server does not serve the stored objects. That error names no
// object.
func Run(ctx context.Context, o Options) (Result, error) {
	source := func(ctx context.Context, r query.Range) iter.Seq2[revision.KeyValue, error] {
		return query.Live(ctx, o.KV, r, int64(o.Revision))
	}
	reader, err := kube.Open(ctx, source, kube.Options{Prefix: o.Prefix, Keys: o.Keys})
	switch {
	case errors.Is(err, kube.ErrNotKubernetes):
		return Result{NotRehearsed: "no Kubernetes objects found"}, nil
	case err != nil:
		return Result{}, err
	case o.Program == "":
		return Result{NotRehearsed: "kube-apiserver not found: pass --kube-apiserver FILE"}, nil
	}
	stored, err := takeInventory(ctx, reader, o.Keys)
	if errors.Is(err, kube.ErrEncrypted) {
		return Result{NotRehearsed: err.Error()}, nil
	} else if err != nil {
		return Result{}, err
	}
	s, err := startServer(ctx, o, reader.Prefix(), stored.secrets)
	if errors.Is(err, errNotReady) {
		return blameStart(ctx, o, err)
	} else if err != nil {
		return Result{}, err
	}
	defer s.process.Stop()
	alive, cancel := s.process.While(ctx)
	defer cancel()
	res, err := (&comparison{Options: o, client: s.client}).compareAll(alive, stored)
	if starved := s.process.Starved(); starved != nil {
		return res, fmt.Errorf("scratch kube-apiserver: %w", starved)
	}
	if err != nil && alive.Err() != nil && ctx.Err() == nil {
		o.Note("scratch kube-apiserver: %s", s.process.LastWords())
		return res, damage.Errorf("kube-apiserver has crashed on the restored data")
	}
	return res, err
}

// blameStart finds out why the server did not get ready. If it does without any data, the data is the reason.
func blameStart(ctx context.Context, o Options, cause error) (Result, error) {
	o.Note("%v", cause)
	s, err := startServer(ctx, o, "/steward-drill-empty", nil)
	if errors.Is(err, errNotReady) {
		return Result{NotRehearsed: "this kube-apiserver does not start, even without data"}, nil
	} else if err != nil {
		return Result{}, err
	}
	s.process.Stop()
	return Result{}, damage.Errorf("kube-apiserver does not get ready on the restored data")
}

// comparison compares what a server serves with an inventory.
type comparison struct {
	Options
	client *api.Client
}

func (c *comparison) compareAll(ctx context.Context, all *inventory) (res Result, err error) {
	served, err := c.client.Types(ctx)
	if err != nil {
		return res, err
	}
	var bad []string
	for _, name := range slices.Sorted(maps.Keys(all.types)) {
		t := all.types[name]
		count := int64(len(t.objects))
		r, found := served.Find(t.group, t.resource)
		if !found || !slices.Contains(r.Verbs, "list") {
			c.Note("skipped %s: this kube-apiserver does not serve the type", t.counted())
			res.Skipped += count
			continue
		}
		if len(t.versions) > 0 && slices.Contains(r.Versions, t.versions[0]) {
			r.Version = t.versions[0] // needs no conversion
		}
		switch err := c.compareType(ctx, r.Type, t); {
		case ctx.Err() != nil:
			return res, ctx.Err()
		case err == nil:
			res.Objects += count
		case all.converted[name] && !slices.Equal(t.versions, []string{r.Version}):
			c.Note("skipped %s: they need a conversion webhook", t.counted())
			res.Skipped += count
		default:
			c.Note("%s: %.400s", name, term.Clean(err.Error()))
			bad = append(bad, name)
		}
	}
	if len(bad) > 0 {
		return res, damage.Errorf("kube-apiserver does not serve the stored %s", strings.Join(bad, ", "))
	}
	return res, nil
}

// compareType checks that every stored object is served with its revision. The server decrypts and decodes
// each one. It also changes and deletes a few, and leases expire: what differs is compared with etcd again.
func (c *comparison) compareType(ctx context.Context, t kube.Type, stored *storedType) error {
	left := maps.Clone(stored.objects)
	ctx, cancel := context.WithTimeout(ctx, listLimit)
	defer cancel()
	_, err := c.client.ListMeta(ctx, t, api.ListOptions{}, func(m *metav1.PartialObjectMetadata) error {
		name := objectName{m.Namespace, m.Name}
		if strconv.FormatInt(left[name].revision, 10) == m.ResourceVersion {
			delete(left, name)
		}
		return nil
	})
	if err != nil {
		return err
	}
	for name, o := range left {
		now, err := c.KV.Get(ctx, o.key, clientv3.WithKeysOnly())
		if err != nil {
			return err
		}
		if len(now.Kvs) > 0 && now.Kvs[0].ModRevision == o.revision {
			return fmt.Errorf("%s is stored, but not served", t.Ref(name.namespace, name.name))
		}
	}
	return nil
}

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
