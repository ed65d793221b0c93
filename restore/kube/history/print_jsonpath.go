package history

import (
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/client-go/util/jsonpath"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/term"
	"etcd-steward/restore/kube"
)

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
