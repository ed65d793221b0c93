package config

import "testing"

func TestDurations(t *testing.T) {
	for text, want := range map[string]string{
		"90s": "1m30s", "6h": "6h", "7d": "7d", "2w": "14d", "1d12h": "36h", "10s": "10s", "0": "0s",
		"1h30m": "1h30m", "100ms": "100ms", "20m": "20m", "1w1d": "8d",
		"-5s": "", "5": "", "": "", "d": "", "1y": "365d", "999999999999d": "", "99999999w": "", "1d-2h": "",
		"9999d9999999h": "",
	} {
		d, err := ParseDuration(text)
		if want == "" {
			if err == nil {
				t.Errorf("ParseDuration(%q): got %s, want an error", text, d)
			}
			continue
		}
		if err != nil || d.String() != want {
			t.Errorf("ParseDuration(%q): got %s, %v, want %s", text, d, err, want)
		}
		if again, err := ParseDuration(d.String()); err != nil || again != d {
			t.Errorf("%q prints as %s, which reads as %v, %v", text, d, again, err)
		}
	}
}

// TestSizes: a size prints as it is read.
func TestSizes(t *testing.T) {
	for text, want := range map[string]Size{
		"1KiB": 1 << 10, "8MiB": 8 << 20, "1GiB": 1 << 30, "1024MiB": 1 << 30, "100KiB": 100 << 10,
		"": 0, "8": 0, "0MiB": 0, "-1MiB": 0, "8MB": 8e6, "8 MiB": 8 << 20, "1.5GiB": 3 << 29, "MiB": 0, "4294967295GiB": 0,
		"99999999999999MiB": 0,
	} {
		s, err := ParseSize(text)
		if s != want || (err == nil) != (want > 0) {
			t.Errorf("ParseSize(%q): got %d, %v, want %d", text, s, err, want)
		}
		if again, err := ParseSize(s.String()); want > 0 && (err != nil || again != s) {
			t.Errorf("%q prints as %s, which reads as %d, %v", text, s, again, err)
		}
	}
}
