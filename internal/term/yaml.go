package term

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strconv"
	"strings"
)

// A YAMLWriter takes a sequence of JSON objects or arrays, and writes a YAML document for each. Fields keep
// their order and numbers their digits. Output that does not begin like JSON is passed on unchanged.
type YAMLWriter struct {
	*io.PipeWriter
	done chan error
}

// NewYAMLWriter returns a YAMLWriter to w. Close must be called.
func NewYAMLWriter(w io.Writer) *YAMLWriter {
	from, to := io.Pipe()
	y := &YAMLWriter{to, make(chan error, 1)}
	go func() {
		err := convertToYAML(bufio.NewWriter(w), bufio.NewReader(from))
		_ = from.CloseWithError(err)
		y.done <- err
	}()
	return y
}

// Close returns once everything is written. It fails if the JSON was incomplete.
func (y *YAMLWriter) Close() error {
	_ = y.PipeWriter.Close()
	if err := <-y.done; err != nil {
		return fmt.Errorf("write YAML: %w", err)
	}
	return nil
}

func convertToYAML(w *bufio.Writer, r *bufio.Reader) error {
	if first, err := r.Peek(1); err != nil || first[0] != '{' && first[0] != '[' {
		_, err := r.WriteTo(w)
		return errors.Join(err, w.Flush())
	}
	c := yamlConverter{w, json.NewDecoder(r)}
	c.from.UseNumber()
	for separator := ""; c.from.More(); separator = "---\n" {
		c.print(separator)
		// A flush for each document shows the events of a watch when they happen.
		if err := errors.Join(c.convertValue("", false), w.Flush()); err != nil {
			return err
		}
	}
	if _, err := c.from.Token(); !errors.Is(err, io.EOF) {
		return err
	}
	return nil
}

type yamlConverter struct {
	to   *bufio.Writer // keeps its first error until Flush
	from *json.Decoder
}

func (c yamlConverter) print(text string) { _, _ = c.to.WriteString(text) }

// convertValue writes the next value. margin is that of its entries. After a key they begin on the next line;
// otherwise the cursor is at the margin already.
func (c yamlConverter) convertValue(margin string, afterKey bool) error {
	token, err := c.from.Token()
	if err != nil {
		return err
	}
	inline, lead := "", ""
	if afterKey {
		inline, lead = " ", "\n"+margin
	}
	open, nested := token.(json.Delim)
	if !nested {
		c.print(inline + yamlScalar(token) + "\n")
		return nil
	}
	empty := !c.from.More()
	for ; c.from.More(); lead = margin {
		c.print(lead)
		if err := c.convertEntry(margin, open == '{'); err != nil {
			return err
		}
	}
	end, err := c.from.Token()
	if err == nil && empty {
		c.print(fmt.Sprintf("%s%v%v\n", inline, open, end))
	}
	return err
}

// yamlKeyMax is the length that YAML allows for a key without the explicit form.
const yamlKeyMax = 1024

func (c yamlConverter) convertEntry(margin string, keyed bool) error {
	label := "- "
	if keyed {
		key, err := c.from.Token()
		if err != nil {
			return err
		}
		if label = yamlScalar(key); len(label) >= yamlKeyMax {
			label = "? " + label + "\n" + margin
		}
		label += ":"
	}
	c.print(label)
	return c.convertValue(margin+"  ", keyed)
}

var (
	plainText = regexp.MustCompile(`^[A-Za-z/]([A-Za-z0-9_./ -]*[A-Za-z0-9_./])?$`)
	// reservedWord matches the booleans and nulls of YAML 1.1, which Ansible reads.
	reservedWord = regexp.MustCompile(`(?i)^(y|n|yes|no|on|off|true|false|null)$`)
)

func yamlScalar(token json.Token) string {
	switch v := token.(type) {
	case nil:
		return "null"
	case string:
		if plainText.MatchString(v) && !reservedWord.MatchString(v) {
			return v
		}
		return strconv.Quote(v) // YAML has all of Go's escapes
	case json.Number:
		if !strings.Contains(string(v), ".") {
			return strings.Replace(string(v), "e", ".0e", 1) // in YAML 1.1, 1e-7 is a string
		}
	}
	return fmt.Sprint(token)
}
