package input

import (
	"cmp"
	"fmt"
	"math"
	"math/big"
	"regexp"
	"strings"
	"time"
)

// maxTypedText bounds a time or a duration.
const maxTypedText = 200

// ParseBool reads a truth value of YAML 1.1, of systemd or of Go's flags.
func ParseBool(text string) (bool, error) {
	switch strings.ToLower(singleSpaced(text)) {
	case "true", "t", "yes", "y", "on", "1":
		return true, nil
	case "false", "f", "no", "n", "off", "0":
		return false, nil
	}
	return false, fmt.Errorf("%q is not true or false", text)
}

// singleSpaced also replaces the no-break spaces of text that was copied from a browser.
func singleSpaced(text string) string { return strings.Join(strings.Fields(text), " ") }

const (
	day  = 24 * time.Hour
	week = 7 * day
	year = 365 * day
)

var durationUnits = map[string]time.Duration{
	"ms": time.Millisecond, "msec": time.Millisecond, "millisecond": time.Millisecond,
	"s": time.Second, "sec": time.Second, "second": time.Second,
	"m": time.Minute, "min": time.Minute, "minute": time.Minute,
	"h": time.Hour, "hr": time.Hour, "hour": time.Hour,
	"d": day, "day": day, "w": week, "wk": week, "week": week, "y": year, "yr": year, "year": year,
}

// decimal matches a number without a sign or an exponent.
const decimal = `\d{1,20}(?:\.\d{1,20})?|\.\d{1,20}`

var (
	durationPart = regexp.MustCompile(`(?i)^(?:(` + decimal + `) ?|an? |one )([a-z]+)(?:,? and |, | )?`)
	isoDuration  = regexp.MustCompile(`^P((?:[\d.]+[YMWD])*)(?:T((?:[\d.]+[HMS])+))?$`)
	// resticMonths matches an m where restic has its months: 1y6m, 2m15d.
	resticMonths = regexp.MustCompile(`y ?\d+m($|[\d ])|\dm\d+[dw]`)
)

// ParseDuration reads a duration that is not negative: 1h30m, 1.5d, 30min, "7 days", PT15M. A year has 365
// days. A number other than 0 needs a unit.
func ParseDuration(text string) (time.Duration, error) {
	rest, total := singleSpaced(text), time.Duration(0)
	if len(rest) > maxTypedText {
		return 0, fmt.Errorf("duration has more than %d characters", maxTypedText)
	}
	if m := isoDuration.FindStringSubmatch(rest); m != nil {
		rest = strings.ReplaceAll(m[1], "M", "mo") + strings.ReplaceAll(m[2], "M", "min")
	}
	for {
		if d, err := time.ParseDuration(rest); err == nil && d >= 0 && d <= math.MaxInt64-total {
			return total + d, nil
		}
		m := durationPart.FindStringSubmatch(rest)
		if m == nil {
			return 0, invalidDuration(text)
		}
		name := strings.ToLower(m[2])
		unit := cmp.Or(durationUnits[name], durationUnits[strings.TrimSuffix(name, "s")])
		n, fits := scale(cmp.Or(m[1], "1"), int64(unit))
		switch {
		case m[2] == "M", resticMonths.MatchString(rest):
			return 0, fmt.Errorf("duration %q is ambiguous: write minutes as min, and months in days", text)
		case strings.HasPrefix(name, "mo"):
			return 0, fmt.Errorf("duration %q: months differ in length: write days, as in 30d", text)
		case unit == 0:
			return 0, invalidDuration(text)
		case !fits || time.Duration(n) > math.MaxInt64-total:
			return 0, fmt.Errorf("duration %q is too long", text)
		}
		total += time.Duration(n)
		if rest = rest[len(m[0]):]; rest == "" {
			return total, nil
		}
	}
}

func invalidDuration(text string) error {
	return fmt.Errorf("invalid duration %q: want for example 90s, 6h, 7d or 2w", text)
}

// scale multiplies a decimal number by a unit. Floating point would make 1.1d a fraction of a second longer.
func scale(number string, unit int64) (n int64, fits bool) {
	r, ok := new(big.Rat).SetString(number)
	if !ok {
		return 0, false
	}
	r.Mul(r, big.NewRat(unit, 1))
	whole := new(big.Int).Quo(r.Num(), r.Denom())
	return whole.Int64(), whole.IsInt64()
}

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
