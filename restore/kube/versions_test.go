package kube_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"etcd-steward/integration/kubetest"
	"etcd-steward/restore/kube"
)

// TestStoredVersions has values that real API servers wrote, and what they served for them, without status.
// The values of 1.20 were served by 1.29.
func TestStoredVersions(t *testing.T) {
	text, err := os.ReadFile("testdata/stored.jsonl")
	must(t, err)
	for line := range bytes.Lines(text) {
		var c struct {
			Release, Key string
			Stored       []byte
			Served       *unstructured.Unstructured
		}
		must(t, json.Unmarshal(line, &c))
		t.Run(c.Release+c.Key, func(t *testing.T) {
			o := objectAt(c.Key, c.Stored, nil)
			u, err := o.Decode()
			must(t, err)
			if u.GetKind() == "ResourceClaimTemplate" { // there and back, except for the abandoned design
				err := kube.ToServedVersion(u, []string{"v1"})
				requests := kube.Map(u.Object).Items("spec.spec.devices.requests")
				if (err != nil) != (c.Release == "1.29") || err == nil && requests[0].Int("exactly.count") != 2 {
					t.Errorf("as v1: %v, %v", u, err)
				}
			}
			must(t, kube.ToServedVersion(u, []string{c.Served.GroupVersionKind().Version}))
			u.SetManagedFields(nil)
			u.SetResourceVersion("")
			delete(u.Object, "status")
			text, err := u.MarshalJSON() // 1.0 is 1
			must(t, err)
			must(t, u.UnmarshalJSON(text))
			ignored := cmpopts.IgnoreMapEntries(func(name string, v any) bool { // servers print other zeros
				return v == nil || name == "lendablePercent" && v == int64(0) || name == "adminAccess" && v == false
			})
			if d := cmp.Diff(c.Served.Object, u.Object, ignored); d != "" || o.Lossy() {
				t.Errorf("lossy: %v; -served +decoded:\n%s", o.Lossy(), d)
			}
			for n := 0; n < len(c.Stored); n += 13 {
				_, err := objectAt(c.Key, c.Stored[:n], nil).Decode()
				if err != nil && !errors.Is(err, kube.ErrMalformed) {
					t.Errorf("%d bytes: %v", n, err)
				}
			}
		})
	}
}

// TestVersionsAround137: the types that 1.37 has added or made stable decode in the version that is stored.
func TestVersionsAround137(t *testing.T) {
	for row := range strings.Lines(`certificates.k8s.io ClusterTrustBundle clustertrustbundles/a v1 v1beta1
		certificates.k8s.io PodCertificateRequest podcertificaterequests/n1/a v1 v1beta1
		resource.k8s.io DeviceTaintRule devicetaintrules/a v1 v1beta2
		storagemigration.k8s.io StorageVersionMigration storageversionmigrations/a v1 v1beta1
		scheduling.k8s.io Workload workloads/n1/a v1beta1 v1alpha3 v1alpha2 v1alpha1
		scheduling.k8s.io CompositePodGroup compositepodgroups/n1/a v1alpha3
		lifecycle.k8s.io EvictionRequest evictionrequests/n1/a v1alpha1`) {
		words, meta := strings.Fields(row), field(1, field(1, []byte("a")))
		if strings.Contains(words[2], "/n1/") {
			meta = metadata
		}
		for _, version := range words[3:] {
			want := words[0] + "/" + version
			u, err := objectAt("/registry/"+words[2], kubetest.Envelope(want, words[1], meta), nil).Decode()
			if err != nil || u.GetAPIVersion() != want {
				t.Errorf("%s of %s: %v, %v", words[1], want, u, err)
			}
		}
	}
}

func TestAlphaOfLaterReleaseIsNotMisread(t *testing.T) {
	value := kubetest.Envelope("scheduling.k8s.io/v1alpha2", "Workload", slices.Concat(metadata, field(9, []byte("x"))))
	if _, err := objectAt("/registry/workloads/n1/a", value, nil).Decode(); !errors.Is(err, kube.ErrUnknownType) {
		t.Errorf("got %v", err)
	}
}

func TestOldCRDKeepsUnknownFields(t *testing.T) {
	const crd, keep = "{apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, spec: ", "x-kubernetes-preserve-unknown-fields: true"
	u := kubetest.Parse(crd + "{preserveUnknownFields: true, versions: [{}, {schema: {openAPIV3Schema: {properties: {a: {type: array}}}}}]}}")[0]
	want := kubetest.Parse(crd + "{versions: [{schema: {openAPIV3Schema: {type: object, " + keep + "}}}, " +
		"{schema: {openAPIV3Schema: {type: object, " + keep + ", properties: {a: {type: array, items: {" + keep + "}}}}}}]}}")[0]
	notes, err := kube.ConvertVersion(u, []string{"v1"})
	if d := cmp.Diff(want, u); d != "" || err != nil || len(notes) != 1 {
		t.Errorf("%q, %v\n%s", notes, err, d)
	}
}

func TestOpenShiftIsNamed(t *testing.T) {
	s := kubetest.New()
	s.Put("/kubernetes.io/namespaces/kube-system", stored(kubetest.System))
	s.Put("/openshift.io/routes/n1/a", kubetest.Envelope("route.openshift.io/v1", "Route", metadata))
	for namespace, want := range map[string]bool{"": true, "n1": true, "n2": false} {
		got, err := s.Reader(t.Context()).Unread(t.Context(), namespace)
		if err != nil || strings.Contains(got, "1 object of OpenShift below /openshift.io, such as routes") != want {
			t.Errorf("namespace %q: %q, %v", namespace, got, err)
		}
	}
	r, err := kube.Open(t.Context(), s.Source, kube.Options{Prefix: "/openshift.io"})
	must(t, err)
	must(t, r.Discover(t.Context()))
	_, err = r.Resolve("route")
	must(t, err)
}

// TestStatusOfCSINode: only 1.37 stores and serves one.
func TestStatusOfCSINode(t *testing.T) {
	for want, status := range map[bool][]byte{false: nil, true: field(3)} {
		message := slices.Concat(field(1, field(1, []byte("a"))), status)
		o := objectAt("/registry/csinodes/a", kubetest.Envelope("storage.k8s.io/v1", "CSINode", message), nil)
		u, err := o.Decode()
		must(t, err)
		text, err := decodedJSON(o)
		if (u.Object["status"] != nil) != want || bytes.Contains(text, []byte("status")) != want || err != nil {
			t.Errorf("got %v and %s, %v; want a status: %v", u, text, err, want)
		}
	}
}
