// Package helm reads the records of Helm 3.2 and later, and the marks that it leaves on objects.
//
// Helm keeps a record of each version of a release, in a Secret or a ConfigMap, and annotates the objects of
// the chart. `helm uninstall` first marks the newest record, then deletes the objects, and last the records.
// With --keep-history, it marks the record a second time instead.
package helm

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/yaml"

	"etcd-steward/internal/term"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/diff"
)

// Domain is a part of the name of every annotation that this package reads.
const Domain = "helm.sh/"

// A Status is that of a record.
type Status string

// The statuses that matter to an undo.
const (
	Deployed     Status = "deployed"
	Superseded   Status = "superseded"
	Uninstalling Status = "uninstalling"
	Uninstalled  Status = "uninstalled"

	PendingRollback Status = "pending-rollback"
)

// IsRemoval reports whether `helm uninstall` has set the status.
func (s Status) IsRemoval() bool { return s == Uninstalling || s == Uninstalled }

// IsPending reports whether an installation, upgrade or rollback has begun and not ended.
func (s Status) IsPending() bool { return strings.HasPrefix(string(s), "pending-") }

// RecordPrefix begins the name of each of Helm's records.
const RecordPrefix = "sh.helm.release.v1."

// IsRecord reports whether an object has the type and name of a record.
func IsRecord(r kube.Ref) bool {
	_, version := ParseRecord(r)
	return version > 0
}

// ParseRecord returns the release and the version in the name of a record; zero for any other object. It
// needs no content, which may be encrypted.
func ParseRecord(r kube.Ref) (_ kube.Release, version int) {
	rest, named := strings.CutPrefix(r.Name, RecordPrefix)
	i := strings.LastIndex(rest, ".v")
	if !named || i < 1 || !r.Is("", "secrets") && !r.Is("", "configmaps") {
		return kube.Release{}, 0
	}
	version, err := strconv.Atoi(rest[i+len(".v"):])
	if err != nil || version < 1 {
		return kube.Release{}, 0
	}
	return kube.Release{Namespace: r.Namespace, Name: rest[:i]}, version
}

// StatusOf returns the status of a record; "" for any other object.
func StatusOf(r kube.Ref, o metav1.Object) Status {
	if !IsRecord(r) {
		return ""
	}
	return Status(o.GetLabels()["status"])
}

// ModifiedAt returns when Helm last changed a record; zero if it never has.
func ModifiedAt(record metav1.Object) time.Time {
	seconds, err := strconv.ParseInt(record.GetLabels()["modifiedAt"], 10, 64)
	if err != nil {
		return time.Time{}
	}
	return time.Unix(seconds, 0)
}

// ReleaseOf returns the release of a record, or of an object of a chart; zero for any other object. A
// ReplicaSet has the release of its Deployment, whose annotations it inherits.
func ReleaseOf(r kube.Ref, o metav1.Object) kube.Release {
	if release, version := ParseRecord(r); version > 0 {
		return release
	}
	marks := o.GetAnnotations()
	return kube.Release{Namespace: marks["meta.helm.sh/release-namespace"], Name: marks["meta.helm.sh/release-name"]}
}

// RecordSelector returns the label selector for all records of a release.
func RecordSelector(r kube.Release) string { return "owner=helm,name=" + r.Name }

// IsTemporary reports whether an object is a hook that Helm deletes once it has run.
func IsTemporary(o metav1.Object) bool {
	policies := strings.Split(o.GetAnnotations()["helm.sh/hook-delete-policy"], ",")
	return slices.ContainsFunc(policies, func(p string) bool { return strings.TrimSpace(p) == "hook-succeeded" })
}

// maxRecord bounds a record after decompression. Kubernetes stores at most 1 MiB of it compressed.
const maxRecord = 64 << 20

// The errors of decoders are not passed on: they quote data, and a record has the values of Secrets.
var (
	errRecord   = errors.New("the record is not in Helm's format")
	errManifest = errors.New("the record's manifest is not YAML")
)

// A Record is the content of one version of a release.
type Record struct {
	// Namespace is the one in the marks of the objects, and their default. Flux can keep records in another.
	Namespace string `json:"namespace"`
	Manifest  string `json:"manifest"`
}

// ReadRecord decodes a Secret or ConfigMap of Helm, which holds JSON in gzip in base64.
func ReadRecord(o *kube.Object) (Record, error) {
	u, err := o.Decode()
	if err != nil {
		return Record{}, err
	}
	var content io.Reader = strings.NewReader(kube.Map(u.Object).Entry("data", "release"))
	if o.Is("", "secrets") {
		content = base64.NewDecoder(base64.StdEncoding, content)
	}
	text, err := io.ReadAll(base64.NewDecoder(base64.StdEncoding, content))
	if err == nil && !bytes.HasPrefix(text, []byte("{")) { // Helm also reads uncompressed ones
		text, err = decompress(text)
	}
	if len(text) > maxRecord {
		return Record{}, fmt.Errorf("the record exceeds %s", term.Bytes(maxRecord))
	}
	var r Record
	if err != nil || json.Unmarshal(text, &r) != nil {
		return Record{}, errRecord
	}
	r.Namespace = cmp.Or(r.Namespace, o.Namespace)
	return r, nil
}

func decompress(data []byte) ([]byte, error) {
	r, err := gzip.NewReader(bytes.NewReader(data))
	if err != nil {
		return nil, err
	}
	return io.ReadAll(io.LimitReader(r, maxRecord+1))
}

// An Entry is an object of a manifest. It has a namespace even if its type has none.
type Entry struct {
	schema.GroupKind
	Namespace, Name string
}

// A Manifest has the entries of a record by their names. Hooks and the chart's directory crds are not in it.
type Manifest map[string][]Entry

type document struct {
	APIVersion string `json:"apiVersion"`
	Kind       string `json:"kind"`
	Metadata   struct {
		Name      string `json:"name"`
		Namespace string `json:"namespace"`
	} `json:"metadata"`
	// Items are documents only in a list.
	Items json.RawMessage `json:"items"`
}

// Objects parses the manifest.
func (r Record) Objects() (Manifest, error) {
	all := Manifest{}
	decoder := yaml.NewYAMLToJSONDecoder(strings.NewReader(r.Manifest))
	for {
		var d document
		err := decoder.Decode(&d)
		if errors.Is(err, io.EOF) {
			return all, nil
		}
		documents := []document{d}
		if err == nil && strings.HasSuffix(d.Kind, "List") && d.Items != nil {
			documents = nil
			err = json.Unmarshal(d.Items, &documents)
		}
		if err != nil {
			return nil, errManifest
		}
		for _, d := range documents {
			if name := d.Metadata.Name; name != "" {
				kind := schema.FromAPIVersionAndKind(d.APIVersion, d.Kind).GroupKind()
				all[name] = append(all[name], Entry{kind, cmp.Or(d.Metadata.Namespace, r.Namespace), name})
			}
		}
	}
}

// Has reports whether the manifest has an object, whose type the reader knows.
func (m Manifest) Has(r *kube.Reader, ref kube.Ref) bool {
	return slices.ContainsFunc(m[ref.Name], func(e Entry) bool {
		return e.Group == ref.Group && (ref.Namespace == "" || ref.Namespace == e.Namespace) &&
			e.Kind == r.TypeOf(ref).Kind
	})
}

// operatorField matches the fields in which operators' resources name a chart, a release or its namespace.
var operatorField = regexp.MustCompile(`(?i)^(?:spec|status)\.(?:\w+\.){0,2}\w*(chart|releasename$|namespace$)`)

// InstalledBy returns the releases that a custom resource may stand for; none unless it names a chart or a
// release. Operators name a release after the resource by default, some with the target namespace in front.
func InstalledBy(u *unstructured.Unstructured) (all []kube.Release) {
	var names []string
	hasChart, defaults, namespaces := false, []string{u.GetName()}, []string{u.GetNamespace()}
	for _, f := range diff.Fields(nil, u, diff.Options{Status: true}) {
		text, _ := f.After.(string)
		switch m := operatorField.FindStringSubmatch(f.Path); {
		case m == nil, strings.HasPrefix(f.Path, "spec.values."), text == "":
		case strings.EqualFold(m[1], "chart"):
			hasChart = true
		case strings.EqualFold(m[1], "namespace"):
			namespaces, defaults = append(namespaces, text), append(defaults, text+"-"+u.GetName())
		default:
			names = append(names, text)
		}
	}
	if hasChart && names == nil {
		names = defaults
	}
	for _, name := range names {
		for _, namespace := range namespaces {
			all = append(all, kube.Release{Namespace: namespace, Name: name})
		}
	}
	return all
}
