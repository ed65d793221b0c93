package config

import (
	"errors"
	"fmt"
	"log/slog"
	"reflect"
	"strconv"
	"strings"
	"time"

	"etcd-steward/internal/input"
)

// Duration is a time.Duration that also reads days and weeks: 90s, 6h, 7d, 1d12h, 2w.
type Duration time.Duration

// ParseDuration parses a duration that is not negative. A number other than 0 needs a unit.
func ParseDuration(text string) (Duration, error) {
	d, err := input.ParseDuration(text)
	return Duration(d), err
}

// String returns the short form that ParseDuration accepts.
func (d Duration) String() string {
	if d == 0 {
		return "0s"
	}
	if days := time.Duration(d) / (24 * time.Hour); days > 0 && time.Duration(d)%(24*time.Hour) == 0 {
		return fmt.Sprintf("%dd", days)
	}
	s := time.Duration(d).String()
	s = strings.TrimSuffix(s, "0s")
	if strings.HasSuffix(s, "h0m") {
		return strings.TrimSuffix(s, "0m")
	}
	if s == "" || s[len(s)-1] >= '0' && s[len(s)-1] <= '9' {
		return time.Duration(d).String() // the zeros belonged to a number: 10s
	}
	return s
}

// secret hides its value in all output.
type secret string

func (secret) String() string       { return "(secret)" }
func (secret) GoString() string     { return "(secret)" }
func (secret) LogValue() slog.Value { return slog.StringValue("(secret)") }

// setLeaf parses text into a field that has no fields of its own.
func setLeaf(v reflect.Value, text string) error {
	switch p := v.Addr().Interface().(type) {
	case *string:
		*p = text
	case *Duration:
		d, err := ParseDuration(text)
		if err != nil {
			return err
		}
		*p = d
	case *Size:
		n, err := ParseSize(text)
		if err != nil {
			return err
		}
		*p = n
	case *Rate:
		n, err := parseRate(text)
		if err != nil {
			return err
		}
		*p = n
	case *int:
		n, err := strconv.ParseInt(text, 10, 32)
		if err != nil {
			return fmt.Errorf("%q is not an integer", text)
		}
		*p = int(n)
	case *bool:
		on, err := input.ParseBool(text)
		if err != nil {
			return err
		}
		*p = on
	case *[]string:
		if strings.Count(text, ",") >= maxEntries {
			return fmt.Errorf("more than %d entries", maxEntries)
		}
		*p = nil
		for s := range strings.SplitSeq(text, ",") {
			if s = strings.TrimSpace(s); s == "" {
				return errors.New("empty entry in the list")
			}
			*p = append(*p, s)
		}
	default:
		panic(fmt.Sprintf("unreachable: a field of type %s", v.Type()))
	}
	return nil
}

// leafText returns the value of a field as Effective shows it.
func leafText(v reflect.Value) string {
	if list, ok := v.Interface().([]string); ok {
		return strings.Join(list, ",")
	}
	return fmt.Sprint(v.Interface())
}

// Size is a number of bytes.
type Size int64

var sizeUnits = []struct {
	name  string
	bytes Size
}{{"GiB", 1 << 30}, {"MiB", 1 << 20}, {"KiB", 1 << 10}}

// ParseSize parses a size such as 8MiB.
func ParseSize(text string) (Size, error) {
	n, err := input.ParseSize(text)
	return Size(n), err
}

// String returns the short form that ParseSize accepts.
func (s Size) String() string {
	for _, u := range sizeUnits {
		if s >= u.bytes && s%u.bytes == 0 {
			return fmt.Sprintf("%d%s", s/u.bytes, u.name)
		}
	}
	return fmt.Sprintf("%d bytes", int64(s))
}
