package upgrade

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

// A Version is a release of etcd 3, or any release of a minor version.
type Version struct {
	Minor int
	Patch int // negative: any
}

const (
	anyPatch = -1
	// The rules were tested against these minor versions.
	oldestMinor, newestMinor = 5, 7
)

var versionForm = regexp.MustCompile(`^v?3\.([0-9]{1,3})(?:\.([0-9]{1,3})(?:[-+][0-9A-Za-z.+-]+)?)?$`)

// ParseVersion reads 3.6, 3.6.5 or v3.6.5. It ignores the suffix of a build, as in 3.6.5-0.
func ParseVersion(text string) (Version, error) {
	found := versionForm.FindStringSubmatch(text)
	if found == nil {
		return Version{}, fmt.Errorf("%.40q is not a version of etcd, such as 3.6 or 3.6.16", text)
	}
	v := Version{Patch: anyPatch}
	v.Minor, _ = strconv.Atoi(found[1])
	if found[2] != "" {
		v.Patch, _ = strconv.Atoi(found[2])
	}
	return v, nil
}

// String returns the version as in 3.6.5, or 3.6.
func (v Version) String() string {
	if v.Patch < 0 {
		return fmt.Sprintf("3.%d", v.Minor)
	}
	return fmt.Sprintf("3.%d.%d", v.Minor, v.Patch)
}

// MarshalText implements encoding.TextMarshaler.
func (v Version) MarshalText() ([]byte, error) { return []byte(v.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (v *Version) UnmarshalText(text []byte) (err error) {
	*v, err = ParseVersion(string(text))
	return err
}

// Series returns the version without its patch.
func (v Version) Series() Version { return Version{v.Minor, anyPatch} }

// Includes reports whether a release is v, or belongs to the minor version that v is.
func (v Version) Includes(release Version) bool { return v == release || v == release.Series() }

// Matches is Includes for a version as etcd reports it.
func (v Version) Matches(reported string) bool {
	release, err := ParseVersion(reported)
	return err == nil && v.Includes(release)
}

func (v Version) compare(other Version) int {
	return cmp.Or(cmp.Compare(v.Minor, other.Minor), cmp.Compare(v.Patch, other.Patch))
}

// A floor is the oldest acceptable patch of a minor version.
type floor struct {
	patch int
	why   string
}

// toLeave has the releases from which the next minor version is safe, as etcd's upgrade guides name them.
var toLeave = map[int]floor{
	5: {26, "3.6 can bring back removed members and demote promoted ones (etcd issues 20967, 19557)"},
	6: {11, "older releases may not work beside 3.7 (etcd's upgrade guide)"},
}

// toEnter has the oldest releases that steward installs.
var toEnter = map[int]floor{
	5: {3, "a crash under load can leave members with different data (etcd issue 13766)"},
}

// A Hop is what one plan does: it changes the patch, or the minor version by one.
type Hop struct {
	// From is the oldest release that runs; in a downgrade, the newest.
	From Version `json:"from"`
	To   Version `json:"to"`
}

// Up reports whether the hop leads to the next minor version.
func (h Hop) Up() bool { return h.To.Minor > h.From.Minor }

// Down reports whether the hop leads to the previous minor version.
func (h Hop) Down() bool { return h.To.Minor < h.From.Minor }

// ErrReached is returned when all members run the wanted version.
var ErrReached = errors.New("all members run this version")

// CheckTarget refuses a version that steward does not install.
func CheckTarget(to Version) error {
	if to.Minor < oldestMinor || to.Minor > newestMinor {
		return errUnknown(to)
	}
	if f := toEnter[to.Minor]; to.Patch >= 0 && to.Patch < f.patch {
		return fail.Refused(fmt.Errorf("refusing to install etcd %s: %s", to, f.why),
			fmt.Sprintf("choose %s or newer", Version{to.Minor, f.patch}))
	}
	return nil
}

func errUnknown(v Version) error {
	return fail.Refused(fmt.Errorf("steward has no rules for etcd %s, only for 3.%d to 3.%d", v, oldestMinor,
		newestMinor), "follow etcd's own guide: https://etcd.io/docs/latest/upgrades/")
}

// Route returns the hop from the releases that the members run to a version. If that takes several hops, it
// refuses, and names all of them.
func Route(running []Version, to Version) (Hop, error) {
	if err := CheckTarget(to); err != nil {
		return Hop{}, err
	}
	if !slices.ContainsFunc(running, func(v Version) bool { return !to.Includes(v) }) {
		return Hop{}, ErrReached
	}
	oldest, newest := slices.MinFunc(running, Version.compare), slices.MaxFunc(running, Version.compare)
	hop := Hop{oldest, to}
	switch {
	case oldest.Minor < oldestMinor:
		return Hop{}, errUnknown(oldest)
	case newest.Minor > newestMinor:
		return Hop{}, errUnknown(newest)
	case newest.Minor-oldest.Minor > 1:
		return Hop{}, fail.Refused(fmt.Errorf("members run etcd %s and %s, which do not work together",
			oldest, newest), hint.F("{steward health}"))
	case newest.Minor > to.Minor:
		hop.From = newest
	}
	stops, why := hop.stops()
	if len(stops) == 0 {
		return hop, nil
	}
	path := []string{hop.From.String()}
	for _, stop := range stops {
		if path = append(path, stop.String()); stop.Patch >= 0 {
			path[len(path)-1] += " or newer"
		}
	}
	advice := hint.F("{steward member upgrade plan --to %s}", stops[0].Series())
	if stops[0].Minor == hop.From.Minor {
		advice = hint.F("choose the newest release of %s, at least: {steward member upgrade plan --to %s}",
			stops[0].Series(), stops[0])
	}
	return Hop{}, fail.Refused(fmt.Errorf("etcd cannot go from %s to %s directly: %s; the path is %s -> %s",
		hop.From, to, why, strings.Join(path, " -> "), to), advice)
}

// stops returns the versions that must run in between, and the reason for the first one. Each that has a
// patch is the oldest acceptable one.
func (h Hop) stops() (all []Version, why string) {
	why = "no minor version can be skipped"
	for minor := h.From.Minor - 1; minor > h.To.Minor; minor-- {
		all = append(all, Version{minor, anyPatch})
	}
	for minor := h.From.Minor; minor < h.To.Minor; minor++ {
		switch f := toLeave[minor]; {
		case minor > h.From.Minor:
			all = append(all, Version{minor, f.patch})
		case h.From.Patch < f.patch:
			all, why = append(all, Version{minor, f.patch}), f.why
		}
	}
	return all, why
}
