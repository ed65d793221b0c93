package command

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"slices"

	"etcd-steward/internal/term"
)

// warningsField is the name of the warnings in every document.
const warningsField = "warnings"

// A document is an answer in JSON.
type document struct {
	to   io.Writer
	text []byte
}

func encodeAnswer(w io.Writer, v any) error {
	enc := json.NewEncoder(term.SafeJSON{Writer: w})
	enc.SetIndent("", "  ")
	enc.SetEscapeHTML(false)
	return enc.Encode(v)
}

// answerJSON keeps the answer of a command with a plan until the run ends, since warnings can follow it.
func (c *Call) answerJSON(v any) error {
	l := c.warnings
	if l == nil || !c.spec.hasPlan() {
		return encodeAnswer(c.Stdout, v)
	}
	var text bytes.Buffer
	if err := encodeAnswer(&text, v); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.documents = append(l.documents, document{c.Stdout, text.Bytes()})
	return nil
}

// writeDocuments writes the answers that were kept, with the warnings of the run.
func (c *Call) writeDocuments() error {
	l := c.warnings
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, d := range l.documents {
		text := d.text
		if len(l.texts) > 0 && text[0] == '{' {
			var err error
			if text, err = withWarnings(text, l.texts); err != nil {
				return fmt.Errorf("encode the answer: %w", err)
			}
			for _, warning := range l.texts {
				l.shown[warning] = true
			}
		}
		if _, err := d.to.Write(text); err != nil {
			return err
		}
	}
	return nil
}

// withWarnings returns an object that ends with its own warnings and further ones. Its other fields keep
// their order.
func withWarnings(object []byte, further []string) ([]byte, error) {
	dec, fields := json.NewDecoder(bytes.NewReader(object)), bytes.NewBufferString("{")
	var all []string
	_, err := dec.Token() // the opening brace
	for err == nil && dec.More() {
		var name json.Token
		var value json.RawMessage
		switch name, err = dec.Token(); {
		case err != nil:
		case name == warningsField:
			err = dec.Decode(&all)
		default:
			err = dec.Decode(&value)
			fmt.Fprintf(fields, "%q:%s,", name, value)
		}
	}
	if err != nil {
		return nil, err
	}
	for _, text := range further {
		if !slices.Contains(all, text) {
			all = append(all, text)
		}
	}
	fmt.Fprintf(fields, "%q:", warningsField)
	if err := encodeAnswer(fields, all); err != nil {
		return nil, err
	}
	var out bytes.Buffer
	err = encodeAnswer(&out, json.RawMessage(append(fields.Bytes(), '}')))
	return out.Bytes(), err
}
