package crondir

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"
)

// rounds is the number of jobs for each format.
const rounds = 20

// The formats of `date`, most of them from public backup scripts.
var (
	yearFirstFormats = []string{
		"%Y%m%d", "%Y-%m-%d", "%Y%m%d-%H%M%S", "%Y%m%d_%H%M", "%Y%m%d_%H%M%S", "%Y%m%d%H%M", "%Y%m%d%H%M%S",
		"%Y-%m-%d-%H%M", "%Y-%m-%d-%H-%M-%S", "%Y.%m.%d-%H.%M.%S", "%Y-%m-%d_%H:%M:%S", "%Y-%m-%d_%H%M%S",
		"%Y/%m/%d/%H%M", "%s",
	}
	yearLastFormats = []string{
		"%d-%m-%Y", "%d-%m-%Y_%H-%M-%S", "%d-%m-%YT%H-%M", "%d-%m-%Y-%H-%M", "%d-%m-%Y-%H-%M-%S", "%d%m%Y_%H%M",
		"%d%m%Y", "%d%m%Y%H%M%S", "%d.%m.%Y_%H.%M", "%d.%m.%Y-%H%M", "%d_%m_%Y_%H_%M", "%d-%m-%Y %H:%M",
		"%d/%m/%Y/%H%M", "%m-%d-%Y", "%m-%d-%Y_%H-%M", "%m_%d_%Y_%H_%M_%S", "%m%d%Y-%H%M%S", "%d-%b-%Y-%H%M",
		"%d%b%Y_%H%M", "%b-%d-%Y-%H-%M", "%d-%B-%Y_%H-%M", "%H-%M_%d-%m-%Y", "%-d.%-m.%Y_%H-%M",
	}
	// A name of these formats may go unread, even with its own modification time.
	otherFormats = []string{
		"%d%m%Y%H", "%d%m-%Y-%H%M", "%d.%m.%y", "%m-%d-%y", "%d-%m-%y_%H%M", "%d-%m-%y-%H%M", "%d%H", "%m%d",
		"%a_%b_%d_%H_%M_%S_%Y",
	}
)

func strftime(format string, t time.Time) string {
	for verb, layout := range map[string]string{
		"%Y": "2006", "%y": "06", "%m": "01", "%d": "02", "%H": "15", "%M": "04", "%S": "05", "%b": "Jan",
		"%B": "January", "%a": "Mon", "%-d": "2", "%-m": "1",
	} {
		if strings.Contains(format, verb) {
			format = strings.ReplaceAll(format, verb, t.Format(layout))
		}
	}
	return strings.ReplaceAll(format, "%s", fmt.Sprint(t.Unix()))
}

// A job is a directory of one backup job's files, as an import finds it.
type job struct {
	files   []File
	written map[string]time.Time
	now     time.Time
	copied  bool
}

func pick[T any](r *rand.Rand, all ...T) T { return all[r.IntN(len(all))] }

func randomZone(r *rand.Rand) *time.Location {
	return time.FixedZone("", pick(r, 0, 0, 60, -480, 330, 780, -660)*60)
}

func randomJob(r *rand.Rand, format string) job {
	format = strings.Replace(pick(r, "etcd-*.db", "*.db.gz", "etcd_*/snapshot.db", "master1-*.db",
		"etcd-10.0.3.12_*.db", "etcd-0-*.db", "ip-10-0-11-12-*.db", "primary-01-*.db"), "*", format, 1)
	at := time.Date(2025, 1, 1+r.IntN(500), r.IntN(24), r.IntN(60), r.IntN(60), 0, randomZone(r))
	j := job{written: map[string]time.Time{}, copied: r.IntN(2) == 0}
	step := pick(r, [2]int{0, 1}, [2]int{0, 7}, [2]int{1, 0})
	for range 1 + r.IntN(8) {
		at = at.AddDate(0, step[0], step[1])
		name := strftime(format, at)
		j.written[name] = at
		j.files = append(j.files, File{Name: name, Modified: at.Add(time.Duration(r.IntN(90)) * time.Second)})
	}
	copiedAt := at.Add(time.Duration(1+r.IntN(300*24)) * time.Hour)
	for i := range j.files {
		if j.copied {
			j.files[i].Modified = copiedAt.Add(time.Duration(i) * time.Second)
		}
		j.files[i].Stamp = j.files[i].stampAs(j.files[i].Name)
	}
	j.now = copiedAt.Add(time.Hour).In(pick(r, at.Location(), randomZone(r)))
	sortByDate(j.files, j.now)
	return j
}

// isRight reports whether a date is the wall clock of the name, as far as the name has it.
func (j job) isRight(f File, format string, got time.Time) bool {
	const minute = "2006-01-02 15:04"
	want, got := j.written[f.Name], got.In(j.now.Location())
	switch {
	case format == "%s":
		return got.Equal(want)
	case strings.Index(format, "%M") > strings.Index(format, "%Y"):
		return got.Format(minute) == want.Format(minute)
	}
	return got.Format(time.DateOnly) == want.Format(time.DateOnly)
}

// TestNoSilentMisreading: a date is right, or the file's modification time.
func TestNoSilentMisreading(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for kind, formats := range [][]string{yearFirstFormats, yearLastFormats, otherFormats} {
		for _, format := range formats {
			for range rounds {
				j := randomJob(r, format)
				for _, f := range j.files {
					got := f.Date(f.Modified, j.now)
					// A lone copy that was made on the day of its other reading looks like an original.
					isLoneCopy := j.copied && len(j.files) == 1 && got.isConfirmed
					switch {
					case got.Basis == ByName && !j.isRight(f, format, got.Time) && !isLoneCopy:
						t.Fatalf("%s: %s, modified %v, is misread as %v", format, f.Name, f.Modified, got.Time)
					case got.Basis == ByName:
					case !got.Time.Equal(f.Modified), kind == 0, kind == 1 && !got.Ambiguous:
						t.Fatalf("%s: %s, modified %v, has %+v", format, f.Name, f.Modified, got)
					case kind == 1 && !j.copied:
						t.Fatalf("%s: the modification time %v does not settle %s", format, f.Modified, f.Name)
					}
				}
			}
		}
	}
}

func TestSettledByOthers(t *testing.T) {
	const name, unsettled = "etcd-05-07-2026_06-25.db", "ambiguous"
	now := time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)
	on := func(m time.Month, d int) time.Time { return time.Date(2026, m, d, 6, 26, 0, 0, time.UTC) }
	for _, c := range []struct {
		modified time.Time
		others   map[string]time.Time
		want     string
	}{
		{on(12, 30), nil, unsettled},
		{on(7, 5), nil, "Jul 5"},
		{on(5, 7), nil, "May 7"},
		{on(6, 1), nil, "May 7"},
		{on(12, 30), map[string]time.Time{"etcd-28-07-2026_06-25.db.gz": on(12, 30)}, "Jul 5"},
		{on(12, 30), map[string]time.Time{"etcd-07-28-2026_06-25.db": on(12, 30)}, "May 7"},
		{on(12, 30), map[string]time.Time{"etcd-06-07-2026_06-25.db": on(7, 6)}, "Jul 5"},
		{on(12, 30), map[string]time.Time{"other/etcd-28-07-2026_06-25.db": on(12, 30)}, unsettled},
		{on(12, 30), map[string]time.Time{"etcd-28-07-2026.db": now, "etcd-07-28-2026.db": now}, unsettled},
		{on(5, 7), map[string]time.Time{"etcd-28-07-2026.db": now, "etcd-07-28-2026.db": now}, "May 7"},
		{on(7, 5), map[string]time.Time{"etcd-05-05-2026_06-25.db": on(7, 5)}, unsettled},
		{on(7, 5), map[string]time.Time{"etcd-05-28-2026_06-25.db": on(7, 5)}, "May 7"},
	} {
		all := []File{{Name: name, Modified: c.modified}}
		for other, modified := range c.others {
			all = append(all, File{Name: other, Modified: modified})
		}
		date := File{Name: name, evidence: gatherEvidence(all, now)}.Date(c.modified, now)
		if got := date.Time.Format("Jan 2"); date.Ambiguous != (c.want == unsettled) || !date.Ambiguous && got != c.want {
			t.Errorf("modified %v, beside %v: got %+v, want %s", c.modified, c.others, date, c.want)
		}
	}
}

// dateOfRelease is the date that 0.5.0 gives a file. isRead is false for its modification time.
func dateOfRelease(f File, now time.Time) (_ time.Time, isRead bool) {
	for _, name := range []string{f.Name[strings.LastIndex(f.Name, "/")+1:], f.Name} {
		all, _ := readYearFirst(name, now.Location())
		if all != nil && !all[0].at.After(now.AddDate(0, 0, 1)) {
			if r := all[0]; r.hasTime || f.Modified.Before(r.at) || !f.Modified.Before(r.at.Add(day)) {
				return r.at, true
			}
			return f.Modified, true
		}
	}
	return f.Modified, false
}

// TestImportAgain: only a misread date changes, once, and never to the time of a later copy.
func TestImportAgain(t *testing.T) {
	r := rand.New(rand.NewPCG(3, 4))
	corrected := 0
	for kind, formats := range [][]string{yearFirstFormats, yearLastFormats} {
		for _, format := range formats {
			for range rounds {
				j := randomJob(r, format)
				for _, f := range j.files {
					old, isRead := dateOfRelease(f, j.now)
					stored := FileFacts{Name: f.Name, Time: old, Stamps: []string{f.Stamp}}
					if r.IntN(2) == 0 { // a copy, which an import has seen before
						f.Modified = j.now.Add(10 * day)
						f.Stamp = f.stampAs(f.Name)
						stored.Stamps = append(stored.Stamps, f.Stamp)[:1+r.IntN(2)]
					}
					date, isMisread := f.Date(f.Modified, j.now), kind == 1 && isRead
					changes := f.Corrects(stored, date, j.now.Location())
					switch {
					case changes && (!isMisread || date.Basis != ByName && f.Stamp != stored.Stamps[0]):
						t.Fatalf("%s: the date of %s changes from %v to %+v", format, f.Name, old, date)
					case !changes && isMisread && date.Basis == ByName && !date.Time.Equal(old):
						t.Fatalf("%s: %s keeps %v instead of %v", format, f.Name, old, date.Time)
					case changes:
						corrected++
						stored.Time = date.Time
						if f.Corrects(stored, date, j.now.Location()) {
							t.Fatalf("%s: %s is corrected twice", format, f.Name)
						}
					}
				}
			}
		}
	}
	if corrected < 100 {
		t.Errorf("only %d dates were corrected", corrected)
	}
}
