package term

import (
	"fmt"
	"slices"
)

// A Label begins the line of a warning.
type Label string

// The labels.
const (
	Labelled   Label = "warning: "
	Loud       Label = "WARNING: "
	Unlabelled Label = "" // the sentence is clear without one
)

// A Warning is a line that is part of a command's result, unlike a note. It passes through any function that
// takes a format as its only value, so that the receiver can tell it by its type.
type Warning struct {
	Label  Label
	Format string
	Values []any
}

// String returns the line.
func (w Warning) String() string { return string(w.Label) + fmt.Sprintf(w.Format, w.Values...) }

// Warn gives say a [Warning].
func Warn(say func(format string, a ...any), format string, a ...any) {
	if false {
		_ = fmt.Sprintf(format, a...) // lets go vet check the callers
	}
	say("%s", Warning{Labelled, format, a})
}

// WarningIn returns the warning among the values of a format, if that is all they are.
func WarningIn(a []any) (w Warning, ok bool) {
	if len(a) == 1 {
		w, ok = a[0].(Warning)
	}
	return w, ok
}

// NewWarnings reports warnings to the owner of the page, and returns those that the reader has not seen. The
// caller prints them.
func (p *Page) NewWarnings(all ...string) []string {
	isSeen := func(text string) bool { return p.IsNew != nil && !p.IsNew(text) }
	return slices.DeleteFunc(slices.Clone(all), isSeen)
}

// Warn writes a line for each warning that the reader has not seen.
func (p *Page) Warn(all ...string) { p.warn(Labelled, all) }

// Caution is Warn without a label.
func (p *Page) Caution(all ...string) { p.warn(Unlabelled, all) }

func (p *Page) warn(label Label, all []string) {
	for _, text := range p.NewWarnings(all...) {
		p.Line("%s%s", label, text)
	}
}
