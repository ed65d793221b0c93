package input

import (
	"fmt"
	"regexp"
	"strings"
)

// maxTypedSize is more than any disk.
const maxTypedSize = 1 << 60

var sizeForm = regexp.MustCompile(`^(` + decimal + `) ?([a-zA-Z]*)$`)

// sizeUnits follow du, dd and systemd, whose M is a MiB.
var sizeUnits = map[string]int64{
	"": 1, "b": 1, "bytes": 1,
	"k": 1 << 10, "ki": 1 << 10, "kib": 1 << 10, "kb": 1e3,
	"m": 1 << 20, "mi": 1 << 20, "mib": 1 << 20, "mb": 1e6,
	"g": 1 << 30, "gi": 1 << 30, "gib": 1 << 30, "gb": 1e9,
	"t": 1 << 40, "ti": 1 << 40, "tib": 1 << 40, "tb": 1e12,
}

// ParseSize reads a positive number of bytes: 8MiB, 8Mi, 8M, "1.5 GB", 8388608. A number below 1024 needs a
// unit, since it is hardly meant as bytes.
func ParseSize(text string) (int64, error) {
	if m := sizeForm.FindStringSubmatch(singleSpaced(text)); m != nil {
		switch n, fits := scale(m[1], sizeUnits[strings.ToLower(m[2])]); {
		case m[2] == "Kb", m[2] == "Mb", m[2] == "Gb", m[2] == "Tb":
			return 0, fmt.Errorf("size %q is ambiguous: b can mean bits; write %s for bytes", text,
				strings.ToUpper(m[2]))
		case fits && n > 0 && n <= maxTypedSize && (m[2] != "" || n >= 1<<10):
			return n, nil
		}
	}
	return 0, fmt.Errorf("invalid size %q: want for example 64KiB, 8MiB or 1GiB", text)
}
