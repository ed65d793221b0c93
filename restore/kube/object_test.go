package kube_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"
	cbor "k8s.io/apimachinery/pkg/runtime/serializer/cbor/direct"
	kjson "k8s.io/apimachinery/pkg/util/json"

	"etcd-steward/backup/revision"
	"etcd-steward/integration/kubetest"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/term"
	"etcd-steward/restore/kube"
)

const (
	secret    = "{apiVersion: v1, kind: Secret, metadata: {name: a, namespace: n1}, data: {k: aHVudGVyMg==}}"
	secretKey = "/registry/secrets/n1/a"
	widget    = "{apiVersion: example.com/v1, kind: Widget, metadata: {name: a, namespace: n1}, " +
		"spec: {big: 9007199254740993}}"
	widgetKey = "/registry/example.com/widgets/n1/a"
)

func stored(document string) []byte { return kubetest.Value(kubetest.Parse(document)[0]) }

func objectAt(key string, value []byte, keys kube.Decrypter) *kube.Object {
	o, _ := kube.NewReader(kube.Options{Keys: keys}).Object(
		revision.KeyValue{Key: []byte(key), Value: value, ModRevision: 7})
	return o
}

// field returns a field of a protobuf message.
func field(number protowire.Number, content ...[]byte) []byte {
	tag := protowire.AppendTag(nil, number, protowire.BytesType)
	return protowire.AppendBytes(tag, slices.Concat(content...))
}

// metadata is that of the object "a" in the namespace "n1".
var metadata = field(1, field(1, []byte("a")), field(3, []byte("n1")))

func TestDecode(t *testing.T) {
	const meta = "metadata: {name: a, namespace: n1}"
	for _, c := range []struct{ document, path, want string }{
		{secret, "data.k", "aHVudGVyMg=="},
		{secret, "metadata.resourceVersion", "7"},
		{widget, "spec.big", "9007199254740993"},
		{widgets, "apiVersion", "apiextensions.k8s.io/v1"},
		{widgets, "spec.versions", "name:v2 schema:map[openAPIV3Schema:map[type:object]] served:true"},
		{"{apiVersion: batch/v1beta1, kind: CronJob, " + meta + "}", "apiVersion", "batch/v1]"},
		{"{apiVersion: autoscaling/v1, kind: HorizontalPodAutoscaler, " + meta + "}", "apiVersion", "/v1]"},
		{"{apiVersion: v1, kind: PersistentVolumeClaim, " + meta + "}", "status.phase", "Pending"},
		{
			"{apiVersion: apiregistration.k8s.io/v1, kind: APIService, metadata: {name: a}, spec: {group: g}}",
			"spec.group", "[g]",
		},
	} {
		in := kubetest.Parse(c.document)[0]
		o := objectAt(kubetest.Key(in), kubetest.Value(in), nil)
		u, err := o.Decode()
		must(t, err)
		got := fmt.Sprint([]any{kube.Map(u.Object).Get(c.path)})
		if !strings.Contains(got, c.want) || o.Lossy() {
			t.Errorf("%s of %v: got %s, want %s; lossy: %v", c.path, o, got, c.want, o.Lossy())
		}
		text, err := decodedJSON(o)
		must(t, err)
		var fields map[string]any
		if must(t, kjson.Unmarshal(text, &fields)); !reflect.DeepEqual(fields, u.Object) {
			t.Errorf("%v does not survive as JSON: %s", u, text)
		}
	}
}

func TestCBOR(t *testing.T) {
	value, err := cbor.Marshal(kubetest.Parse(widget)[0].Object)
	must(t, err)
	u, err := objectAt(widgetKey, append([]byte("\xd9\xd9\xf7"), value...), nil).Decode()
	if must(t, err); kube.Map(u.Object).Int("spec.big") != 9007199254740993 {
		t.Errorf("got %v", u)
	}
}

// TestEveryBuiltin: no type of the table lacks its decoder.
func TestEveryBuiltin(t *testing.T) {
	r := kube.NewReader(kube.Options{})
	for _, b := range r.Types() {
		if strings.HasPrefix(b.Group, "api") { // stored as JSON
			continue
		}
		o := objectAt(r.Key(b.Ref("n1", "a")), kubetest.Envelope(b.APIVersion(), b.Kind, metadata), nil)
		if u, err := o.Decode(); err != nil || u.GetKind() != b.Kind || o.Lossy() {
			t.Errorf("%v: got %v, %v; lossy: %v", b, u, err, o.Lossy())
		}
	}
}

// TestHalfWritten cuts objects at every byte. The end of an envelope has only empty fields.
func TestHalfWritten(t *testing.T) {
	keys := kubetest.Keys("aescbc:k")
	for _, c := range []struct {
		key   string
		value []byte
	}{
		{secretKey, stored(secret)},
		{widgetKey, stored(widget)},
		{secretKey, kubetest.Encrypt("aescbc:k", secretKey, stored(secret))},
	} {
		whole, err := decodedJSON(objectAt(c.key, c.value, keys))
		must(t, err)
		for n := range c.value {
			got, err := decodedJSON(objectAt(c.key, c.value[:n], keys))
			explained := errors.Is(err, kube.ErrMalformed) || errors.Is(err, kube.ErrEncrypted)
			if !bytes.Equal(got, whole) && (!explained || fail.AdviceOf(err).IsZero()) {
				t.Errorf("%d bytes of %s: got %s, %v", n, c.key, got, err)
			}
		}
	}
}

func TestMalformed(t *testing.T) {
	for _, c := range []struct{ key, value, want string }{
		{secretKey, "hunter2", "not in a format of Kubernetes"},
		{secretKey, `{"hunter2":1}`, "kind or apiVersion is missing"},
		{secretKey, `{"metadata":{"labels":"hunter2"}}`, "invalid fields"},
		{"/registry/secrets/n1/b", string(stored(secret)), "name does not match"},
		{"/registry/secrets/n2/a", string(stored(secret)), "name does not match"},
		{"/registry/configmaps/n1/a", string(stored(secret)), "kind does not match"},
		{widgetKey, string(stored(secret)), "kind does not match"},
		{secretKey, string(kubetest.Envelope("v1", "Secret", slices.Concat(metadata, metadata))), "protobuf"},
		{secretKey, strings.Replace(string(stored(widget)), "Widget", "Secret", 1), "kind does not match"},
	} {
		_, err := objectAt(c.key, []byte(c.value), nil).Decode()
		if !errors.Is(err, kube.ErrMalformed) || !strings.Contains(err.Error(), c.want) ||
			strings.Contains(err.Error(), "hunter2") || !strings.HasSuffix(fail.AdviceOf(err).String(), " "+c.key) {
			t.Errorf("%q at %s: got %v, want %s", c.value, c.key, err, c.want)
		}
	}
}

// TestUnknownType: a type of a later Kubernetes has a name, metadata and its raw value.
func TestUnknownType(t *testing.T) {
	value := kubetest.Envelope("future.k8s.io/v1", "Future", metadata)
	o := objectAt("/registry/futures/n1/a", value, nil)
	meta, err := o.Meta()
	must(t, err)
	if _, err := o.Decode(); !errors.Is(err, kube.ErrUnknownType) || meta.Kind != "Future" ||
		o.String() != "futures.future.k8s.io/a -n n1" || !bytes.Equal(o.Stored(), value) {
		t.Errorf("got %v of kind %s, %v", o, meta.Kind, err)
	}
	o = objectAt("/registry/ingress/n1/a", kubetest.Envelope("extensions/v1beta1", "Ingress", metadata), nil)
	if _, err := o.Decode(); !errors.Is(err, kube.ErrUnknownType) {
		t.Errorf("got %v", err)
	}
}

func TestLossy(t *testing.T) {
	unknown := field(999, []byte("new"))
	for name, c := range map[string]struct {
		rest []byte
		want bool
	}{
		"older release": {field(2, field(3, []byte("Always"))), false},
		"new field":     {unknown, true},
		"in container":  {field(2, field(2, field(1, []byte("web"))), field(2, unknown)), true},
		"new but empty": {field(2, field(999)), false},
		"in status":     {field(3, field(2, unknown)), true},
		"in both":       {slices.Concat(field(2, unknown), field(3, unknown)), true},
	} {
		value := kubetest.Envelope("v1", "Pod", slices.Concat(metadata, c.rest))
		o := objectAt("/registry/pods/n1/a", value, nil)
		if _, err := o.Decode(); err != nil || o.Lossy() != c.want {
			t.Errorf("%s: lossy: %v, %v", name, o.Lossy(), err)
		}
		if got := o.LossyWithoutStatus(); got != (c.want && name != "in status") {
			t.Errorf("%s: lossy without its status: %v", name, got)
		}
	}
}

// TestLossyIsBounded has a string twice. Both look like nested messages, and differ in the innermost.
func TestLossyIsBounded(t *testing.T) {
	a, b := []byte("a"), []byte("b")
	for range 5000 {
		a, b = field(1, a), field(1, b)
	}
	value := kubetest.Envelope("v1", "Secret", slices.Concat(metadata, field(3, a), field(3, b)))
	o := objectAt(secretKey, value, nil)
	if n := testing.AllocsPerRun(1, func() { o.Lossy() }); n > 1000 {
		t.Errorf("%v allocations: the depth of the recursion is not bounded", n)
	}
}

func TestUnserved(t *testing.T) {
	for _, c := range []struct{ crd, version, want string }{
		{widgets, "v1", ""},
		{widgets, "v0", ""}, // not served, but converted
		{widgets, "v1alpha1", "stored as v1alpha1, which the CRD no longer defines"},
		{"", "v1", "the CRD is missing or unreadable"},
	} {
		s := kubetest.New(kubetest.System, c.crd, strings.Replace(widget, "v1", c.version, 1))
		r, got := s.Reader(t.Context()), "not listed"
		for o, err := range r.Objects(t.Context(), kube.Query{Name: "a"}) {
			must(t, err)
			u, err := o.Decode()
			if must(t, err); u.GetAPIVersion() == "example.com/"+c.version {
				got = o.Unserved()
			}
		}
		if got != c.want {
			t.Errorf("%s: got %q, want %q", c.version, got, c.want)
		}
	}
}

func TestEncrypted(t *testing.T) {
	const rejected = `key "k", but no key of that name decrypts it`
	want, err := decodedJSON(objectAt(secretKey, stored(secret), nil))
	must(t, err)
	for _, provider := range []string{"aescbc", "aesgcm", "secretbox"} {
		value := kubetest.Encrypt(provider+":k", secretKey, stored(secret))
		keys := kubetest.Keys(provider + ":k")
		if got, err := decodedJSON(objectAt(secretKey, value, keys)); !bytes.Equal(got, want) {
			t.Errorf("%s: got %s, %v", provider, got, err)
		}
		expect := func(o *kube.Object, why string) {
			t.Helper()
			if _, err := o.Decode(); !errors.Is(err, kube.ErrEncrypted) ||
				err.Error() != "encrypted with "+provider+" "+why || fail.AdviceOf(err).IsZero() {
				t.Errorf("%s: got %v, want %s", provider, err, why)
			}
		}
		expect(objectAt(secretKey, value, nil), `key "k", which was not found`)
		expect(objectAt(secretKey, value, kubetest.Keys(provider+":other")), `key "k", which was not found`)
		other := kubetest.Encrypt(provider+":x", secretKey, stored(secret))
		expect(objectAt(secretKey, bytes.Replace(other, []byte(":x:"), []byte(":k:"), 1), keys), rejected)
		if provider == "aesgcm" { // it authenticates the etcd key
			expect(objectAt(secretKey, kubetest.Encrypt("aesgcm:k", "/old"+secretKey, stored(secret)), keys),
				rejected)
		}
	}
	for _, version := range []string{"v1", "v2"} {
		_, err := objectAt(secretKey, []byte("k8s:enc:kms:"+version+":vault:data"), kubetest.Keys()).Decode()
		if !errors.Is(err, kube.ErrEncrypted) || !strings.Contains(err.Error(), `(KMS) "vault"`) {
			t.Errorf("KMS %s: got %v", version, err)
		}
	}
}

// FuzzObject: no key or value makes the decoder panic, print control characters, or return another object.
func FuzzObject(f *testing.F) {
	for key, value := range kubetest.Many(10, 0) {
		f.Add(key, value)
	}
	for _, u := range kubetest.Parse(widgets + "---\n" + widget) {
		f.Add(kubetest.Key(u), kubetest.Value(u))
	}
	f.Add(secretKey, kubetest.Encrypt("aescbc:k", secretKey, stored(secret)))
	f.Add(secretKey, []byte("k8s:enc:kms:v2:\x1b[2J:"))
	f.Add(widgetKey, []byte("\xd9\xd9\xf7\xa1dkindaW"))
	f.Add("/registry/futures/n1/a", kubetest.Envelope("future.k8s.io/v1", "\x1b[2J", metadata))
	f.Add("/registry/jobs/n1/a", kubetest.Envelope("batch/v1", "Job", metadata))
	keys := kubetest.Keys("aescbc:k")
	f.Fuzz(func(t *testing.T, key string, value []byte) {
		r, kv := kube.NewReader(kube.Options{Keys: keys}), revision.KeyValue{Key: []byte(key), Value: value}
		r.Define(kv)
		o, ok := r.Object(kv)
		if !ok {
			return
		}
		u, err := o.Decode()
		if text := fmt.Sprint(o, o.Unserved(), o.Lossy(), err,
			fail.AdviceOf(err).String()); text != term.Clean(text) {
			t.Errorf("%q is not safe to print", text)
		}
		if got := r.Key(o.Ref); got != key {
			t.Errorf("%v has the key %q", o, got)
		}
		if err != nil {
			reasons := []error{kube.ErrMalformed, kube.ErrEncrypted, kube.ErrUnknownType}
			if !slices.ContainsFunc(reasons, func(reason error) bool { return errors.Is(err, reason) }) {
				t.Errorf("unexplained error: %v", err)
			}
			return
		}
		if !o.Internal() && (u.GetName() != o.Name || u.GetNamespace() != o.Namespace) {
			t.Errorf("%v decodes to %v", o, u)
		}
		if text, err := decodedJSON(o); err == nil && !json.Valid(text) {
			t.Errorf("invalid JSON: %q", text)
		}
		u.DeepCopy() // panics on a value that JSON does not have
	})
}

func decodedJSON(o *kube.Object) ([]byte, error) {
	u, err := o.Decode()
	if err != nil {
		return nil, err
	}
	return json.Marshal(u.Object)
}
