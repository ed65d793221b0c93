package history

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"etcd-steward/internal/term"
	"etcd-steward/restore/kube"
)

// chunkRows is how many rows are held in memory and aligned with each other.
const chunkRows = 5000

// tablePrinter prints one table for each type.
type tablePrinter struct {
	PrintOptions
	out      io.Writer
	width    int // of the terminal; 0 if out is none
	problems *Problems
	reader   *kube.Reader
	query    kube.Query

	current kube.Type
	columns columns
	chunk   *term.Table
	rows    int // of the current type
}

func (p *tablePrinter) printObject(o *kube.Object) error {
	if !o.Is(p.current.Group, p.current.Resource) {
		if err := p.beginType(o); err != nil {
			return err
		}
	}
	if p.chunk == nil {
		p.chunk = term.NewTable(slices.Concat([]string{"namespace", "name"}, p.columns.titles,
			[]string{"age", "+>revision", "+>size", "problem", "labels"})...)
	}
	p.chunk.Row(append(p.rowOf(o), p.labelsOf(o))...)
	if p.rows++; p.rows%chunkRows == 0 {
		return p.finish()
	}
	return nil
}

func (p *tablePrinter) beginType(o *kube.Object) error {
	err := p.finish()
	if err == nil && p.rows > 0 && !p.NoHeaders {
		_, err = io.WriteString(p.out, "\n")
	}
	p.current, p.columns, p.rows = p.reader.TypeOf(o.Ref), columnsByType()[o.Type()], 0
	return err
}

func (p *tablePrinter) finish() error {
	if p.chunk == nil {
		return nil
	}
	page := term.Page{Wide: p.Format == "wide"}
	if !p.NoHeaders { // a table that is split needs its titles
		page.Width = p.width
	}
	page.Table(p.chunk)
	text := page.String()
	p.chunk = nil
	if p.NoHeaders || p.rows > chunkRows && p.width == 0 {
		_, text, _ = strings.Cut(text, "\n") // scripts expect the titles once
	}
	_, err := io.WriteString(p.out, text)
	return err
}

func (p *tablePrinter) rowOf(o *kube.Object) []any {
	namespace, name, age, problem := "", o.Name, "-", ""
	if p.query.Namespace == "" {
		namespace = o.Namespace
	}
	if len(p.query.Types) != 1 {
		name = kindAndName(p.current, o)
	}
	cells, created, err := p.readCells(o)
	if err != nil {
		p.problems.addError(o, err)
		problem = kube.ErrMalformed.Error()
		if provider, key := o.Encryption(); errors.Is(err, kube.ErrEncrypted) {
			problem = "needs " + provider + ":" + key
		}
	}
	if !created.IsZero() {
		age = term.Age(max(0, p.Now.Sub(created.Time)))
	}
	row := []any{shorten(namespace), shorten(name)}
	for i, title := range p.columns.titles {
		cell := ""
		if cells != nil && (title[0] != '+' || p.Format == "wide") {
			cell = shorten(fmt.Sprint(cells[i]))
		}
		row = append(row, cmp.Or(cell, "-"))
	}
	if p.Format != "wide" {
		return append(row, age, "", "", problem)
	}
	return append(row, age, o.Revision, term.Bytes(int64(o.Size)), problem)
}

func (p *tablePrinter) labelsOf(o *kube.Object) string {
	if !p.Labels {
		return ""
	}
	meta, err := o.Meta()
	if err != nil {
		return "-"
	}
	return fmt.Sprintf("%.4000s", labels.FormatLabels(meta.Labels))
}

// readCells decodes only the metadata of a type that has no columns of its own.
func (p *tablePrinter) readCells(o *kube.Object) (cells []any, created metav1.Time, _ error) {
	if p.columns.cells != nil {
		value, err := o.Typed()
		if meta, ok := value.(metav1.Object); ok {
			return p.columns.cells(value), meta.GetCreationTimestamp(), nil
		}
		if !errors.Is(err, kube.ErrUnknownType) {
			return nil, created, err
		}
	}
	meta, err := o.Meta()
	if err != nil {
		return nil, created, err
	}
	return nil, meta.CreationTimestamp, nil
}
