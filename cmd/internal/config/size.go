package config

import (
	"fmt"

	"etcd-steward/internal/input"
)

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
