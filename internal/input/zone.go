package input

import (
	"fmt"
	"math"
	"regexp"
	"slices"
	"strings"
	"time"
	_ "time/tzdata" // for hosts without zone files
)

// abbreviations has the hours east of UTC for which the time zone database uses each name. time.Parse would
// take any but the local ones for UTC.
var abbreviations = map[string][]float64{
	"Z": {0}, "UTC": {0}, "GMT": {0}, "WET": {0}, "WEST": {1}, "BST": {1}, "CET": {1}, "CEST": {2},
	"MET": {1}, "MEST": {2}, "EET": {2}, "EEST": {3}, "MSK": {3},
	"WAT": {1}, "CAT": {2}, "SAST": {2}, "EAT": {3},
	"IST": {5.5, 2, 1}, "IDT": {3}, "PKT": {5}, "WIB": {7}, "WITA": {8}, "WIT": {9}, "HKT": {8},
	"JST": {9}, "KST": {9}, "CHST": {10}, "SST": {-11},
	"AWST": {8}, "ACST": {9.5}, "ACDT": {10.5}, "AEST": {10}, "AEDT": {11}, "NZST": {12}, "NZDT": {13},
	"NST": {-3.5}, "NDT": {-2.5}, "AST": {-4}, "ADT": {-3}, "EST": {-5}, "EDT": {-4},
	"CST": {-6, 8, -5}, "CDT": {-5, -4}, "MST": {-7}, "MDT": {-6}, "PST": {-8, 8}, "PDT": {-7},
	"AKST": {-9}, "AKDT": {-8}, "HST": {-10}, "HDT": {-9},
}

// location returns the zone in which a stamp is meant.
func (st *stamp) location(now time.Time) (*time.Location, error) {
	name := strings.ToUpper(st.zone)
	hours := abbreviations[name]
	switch {
	case st.has(offsetPart) && name != "" && !slices.Contains(hours, st.offset.Hours()):
		return nil, fmt.Errorf("%s does not match the offset: pass one of them", st.zone)
	case st.has(offsetPart):
		return fixedZone(name, st.offset.Hours()), nil
	case name == "":
		return now.Location(), nil
	case name == "UTC", name == "GMT":
		return time.UTC, nil
	case hours == nil:
		return LoadZone(st.zone)
	}
	// date and systemctl print this machine's abbreviation, whatever it means elsewhere.
	local := wallMoments(st.wall(now), now.Location())
	for _, at := range local {
		if own, offset := at.Zone(); strings.EqualFold(own, name) {
			return time.FixedZone(name, offset), nil
		}
	}
	for _, at := range local {
		// People write CET in summer too, and mean an hour earlier than it says.
		if _, end := at.ZoneBounds(); !end.IsZero() && end.Format("MST") == name {
			return nil, fmt.Errorf("%s is ambiguous, as local clocks showed %s then: omit it, or write an offset",
				name, at.Format("MST"))
		}
	}
	if len(hours) == 1 {
		return fixedZone(name, hours[0]), nil
	}
	var offsets []string
	for _, h := range hours {
		offsets = append(offsets, now.In(fixedZone(name, h)).Format("-07:00"))
	}
	return nil, fmt.Errorf("the zone %s is ambiguous: write %s", name, strings.Join(offsets, " or "))
}

func fixedZone(name string, hours float64) *time.Location {
	return time.FixedZone(name, int(math.Round(hours*3600)))
}

// zoneCapitals matches the letters that are capitals in nearly all names of zones.
var zoneCapitals = regexp.MustCompile(`^us/.|/(utc|gmt)|(^|[/_-]).`)

// LoadZone is [time.LoadLocation], but also finds utc and europe/berlin. The result has the proper name.
func LoadZone(name string) (*time.Location, error) {
	lower := strings.ToLower(strings.Join(strings.Fields(name), "_"))
	capitalized := zoneCapitals.ReplaceAllStringFunc(lower, strings.ToUpper)
	for _, spelling := range []string{name, capitalized, strings.ToUpper(lower)} {
		if zone, err := time.LoadLocation(spelling); err == nil {
			return zone, nil
		}
	}
	return nil, fmt.Errorf("unknown time zone %q: want for example UTC or Europe/Berlin", name)
}
