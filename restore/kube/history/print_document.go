package history

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strconv"
	"strings"
	"unicode"

	"go.yaml.in/yaml/v2" // the version that kubectl reads and writes
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/util/jsonpath"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/term"
	"etcd-steward/restore/kube"
)

// documentPrinter prints one object, or a List, as kubectl does.
type documentPrinter struct {
	PrintOptions
	out     io.Writer
	listing *Listing
	list    bool
}

// listSyntax is the text of a List around its items.
type listSyntax struct{ head, first, next, end, empty string }

func (p *documentPrinter) syntax() listSyntax {
	switch {
	case !p.list:
		return listSyntax{}
	case p.Format == "yaml":
		return listSyntax{head: "apiVersion: v1\nkind: List\nitems:", first: "\n", empty: " []\n"}
	}
	return listSyntax{
		head:  "{\n  \"apiVersion\": \"v1\",\n  \"kind\": \"List\",\n  \"items\": [",
		first: "\n    ", next: ",\n    ", end: "\n  ]\n}\n", empty: "]\n}\n",
	}
}

func (p *documentPrinter) printObject(o *kube.Object) error {
	text, err := p.encodeObject(o)
	if err != nil {
		p.listing.addUnread(o, err)
		if text, err = p.encodeValue(rawObject(o, err)); err != nil {
			return err
		}
	}
	syntax := p.syntax()
	before := syntax.next
	if p.listing.Printed == 0 {
		before = syntax.head + syntax.first
	}
	_, err = fmt.Fprintf(p.out, "%s%s", before, text)
	return err
}

func (p *documentPrinter) finish() error {
	syntax := p.syntax()
	end := syntax.end
	if p.listing.Printed == 0 {
		end = syntax.head + syntax.empty
	}
	_, err := io.WriteString(p.out, end)
	return err
}

func (p *documentPrinter) encodeObject(o *kube.Object) (text []byte, err error) {
	var value any
	if kube.HasLateStatus(o.Group, o.Resource) {
		value, err = o.Decode()
	} else {
		value, err = o.Typed()
	}
	if err != nil {
		return nil, err
	}
	if meta, ok := value.(metav1.Object); ok && !p.ManagedFields {
		meta.SetManagedFields(nil)
	}
	if _, untyped := value.(runtime.Unstructured); untyped || p.Format == "yaml" {
		value, err = runtime.DefaultUnstructuredConverter.ToUnstructured(value)
	}
	if err == nil {
		text, err = p.encodeValue(value)
	}
	if err != nil { // its text could quote a secret
		return nil, fmt.Errorf("%w: invalid fields", kube.ErrMalformed)
	}
	p.listing.Problems.addIfLossy(o)
	return text, nil
}

func (p *documentPrinter) encodeValue(value any) ([]byte, error) {
	if p.Format == "yaml" {
		if p.list {
			value = []any{value}
		}
		return encodeYAML(value)
	}
	var text bytes.Buffer
	encoder := json.NewEncoder(term.SafeJSON{Writer: &text})
	encoder.SetEscapeHTML(false)
	margin, end := "", "\n"
	if p.list {
		margin, end = "    ", ""
	}
	encoder.SetIndent(margin, "  ")
	err := encoder.Encode(value)
	return append(bytes.TrimSpace(text.Bytes()), end...), err
}

// encodeYAML prints as kubectl does, unless a character such as U+202E would reach the terminal. The library
// cannot escape those.
func encodeYAML(value any) ([]byte, error) {
	invisible := func(r rune) bool { return r != '\n' && !unicode.IsGraphic(r) }
	text, err := yaml.Marshal(value)
	if err != nil || !bytes.ContainsFunc(text, invisible) {
		return text, err
	}
	var quoted bytes.Buffer
	w := term.NewYAMLWriter(&quoted)
	err = errors.Join(json.NewEncoder(w).Encode(value), w.Close())
	return quoted.Bytes(), err
}

// rawObject stands for an object that cannot be decoded. No API server has its kind: piped into kubectl, it
// must not replace the real object by an empty one.
func rawObject(o *kube.Object, why error) map[string]any {
	value, err := o.Plain()
	if err != nil {
		value = o.Stored()
	}
	metadata := map[string]any{"name": o.Name, "resourceVersion": strconv.FormatInt(o.Revision, 10)}
	if o.Namespace != "" {
		metadata["namespace"] = o.Namespace
	}
	if meta, err := o.Meta(); err == nil && len(meta.Labels) > 0 {
		metadata["labels"] = meta.Labels
	}
	return map[string]any{
		"apiVersion": "steward/v1", "kind": "RawObject", "metadata": metadata, "type": o.Type(), "key": o.Key,
		"reason": why.Error(), "value": base64.StdEncoding.EncodeToString(value),
	}
}

// maxTemplateInput bounds the stored size of the objects for a template, which needs them all in memory.
const maxTemplateInput = 32 << 20

// A Template is the argument of kubectl's -o jsonpath. It can be printed once.
type Template struct{ path *jsonpath.JSONPath }

// ParseTemplate parses a template. As in kubectl, a missing field prints nothing.
func ParseTemplate(text string) (*Template, error) {
	path := jsonpath.New("").AllowMissingKeys(true)
	err := path.Parse(text)
	if !strings.Contains(text, "{") {
		err = errors.New("the template has no expression in braces")
	}
	return &Template{path}, templateError(err)
}

func templateError(err error) error {
	if err == nil {
		return nil
	}
	return fail.New(fail.Usage, fmt.Errorf("-o jsonpath: %s", shorten(err.Error())),
		"write it as for kubectl: -o jsonpath='{.items[*].metadata.name}'")
}

// templatePrinter evaluates a template for one object, or for a List.
type templatePrinter struct {
	template *Template
	out      io.Writer
	listing  *Listing
	list     bool
	// A pipe gets the exact bytes, since a value may be a whole file.
	terminal bool

	objects unstructured.UnstructuredList
	size    int
}

func (p *templatePrinter) printObject(o *kube.Object) error {
	if p.size += o.Size; p.size > maxTemplateInput {
		return fail.New(fail.Usage, fmt.Errorf("-o jsonpath takes at most %s of objects", term.Bytes(maxTemplateInput)),
			"select fewer objects, or pipe -o json into jq")
	}
	u, err := o.Clone().Decode()
	if err != nil {
		p.listing.addUnread(o, err)
		u = &unstructured.Unstructured{Object: rawObject(o, err)}
	} else {
		p.listing.Problems.addIfLossy(o)
	}
	p.objects.Items = append(p.objects.Items, *u)
	return nil
}

func (p *templatePrinter) finish() error {
	if len(p.objects.Items) == 0 {
		return nil
	}
	content := p.objects.Items[0].Object
	if p.list {
		p.objects.SetAPIVersion("v1")
		p.objects.SetKind("List")
		content = p.objects.UnstructuredContent()
	}
	var result strings.Builder
	if err := p.template.path.Execute(&result, content); err != nil {
		return templateError(err)
	}
	text := result.String()
	if p.terminal {
		text = betweenBreaks.ReplaceAllStringFunc(text, term.Clean)
	}
	_, err := io.WriteString(p.out, text)
	return err
}

var betweenBreaks = regexp.MustCompile(`[^\t\n]+`)
