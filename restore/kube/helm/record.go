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
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/yaml"

	"etcd-steward/internal/term"
	"etcd-steward/restore/kube"
)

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
