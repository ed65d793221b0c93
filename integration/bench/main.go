// Command bench measures the figures of docs/reference/performance.md. Most are ratios of two things that run
// in turn, because absolute times vary from run to run. It keeps the latest result of each part in
// performance.json, also one that misses its target, and generates the page's tables from that file.
package main

import (
	"flag"
	"fmt"
	"log"
	"math"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/dustin/go-humanize"

	"etcd-steward/backup/repo/object"
	"etcd-steward/integration/lab"
)

func main() {
	size := flag.Int("mb", 2000, "size of the database in MB")
	rounds := flag.Int("rounds", 5, "how often each pair is run")
	clusters := flag.Int("clusters", 1000, "how many clusters the part fleet has")
	only := flag.String("only", "", "comma-separated parts (default: all): "+partNames(new(bench).parts(0, 0)))
	segments := flag.Int("segments", 1_000_000, "how many segments the part scale-segments ends with")
	shrink := flag.Int("shrink", 1, "divide the nodes and hours of the parts real-size* and questions*, by at most 30")
	releases := flag.String("releases", "", "comma-separated directories below the sources, each with the steward "+
		"of a release, which the part replace runs too")
	renderOnly := flag.Bool("render", false, "measure nothing; generate the page from "+dataFile)
	child := flag.Bool("child", false, "run one rebuild as standard input says (for this program itself)")
	watched := flag.String("bare-watch", "", "watch this etcd from a revision (for this program itself)")
	flag.Parse()
	if *watched != "" {
		from, _ := strconv.ParseInt(flag.Arg(0), 10, 64)
		log.Fatal(bareWatch(*watched, object.Revision(from)))
	}
	if *child {
		os.Exit(runChild())
	}
	// Before a run too: a broken file must not cost hours of measuring.
	if err := publish(referenceDir()); err != nil {
		log.Fatal(err)
	}
	if *renderOnly {
		return
	}
	os.Exit(lab.Run(func(t lab.T) {
		b := &bench{T: t, mb: *size, rounds: *rounds, shrink: *shrink}
		b.releases = strings.Fields(strings.ReplaceAll(*releases, ",", " "))
		parts, err := selectParts(b.parts(*clusters, *segments), *only)
		if err != nil {
			b.Fatalf("%v", err)
		}
		for _, p := range parts {
			if err := keepResult(referenceDir(), p.name, b.measure(p)); err != nil {
				b.Fatalf("keep the result of %s: %v", p.name, err)
			}
			if err := publish(referenceDir()); err != nil {
				b.Fatalf("%v", err)
			}
		}
	}))
}

// selectParts returns the parts that -only names, in their usual order.
func selectParts(all []part, only string) ([]part, error) {
	if only == "" {
		return all, nil
	}
	names := strings.Split(only, ",")
	for _, name := range names {
		if !slices.ContainsFunc(all, func(p part) bool { return p.name == name }) {
			return nil, fmt.Errorf("unknown part %q; the parts are %s", name, partNames(all))
		}
	}
	return slices.DeleteFunc(all, func(p part) bool { return !slices.Contains(names, p.name) }), nil
}

func partNames(parts []part) string {
	var names []string
	for _, p := range parts {
		names = append(names, p.name)
	}
	return strings.Join(names, ", ")
}

// part is a group of figures that -only can name.
type part struct {
	name string
	run  func()
}

func (b *bench) parts(clusters, segments int) []part {
	return []part{
		{"outage", b.outages},
		{"snapshot", b.snapshots},
		{"snapshot-dense", b.denseSnapshots},
		{"snapshot-azure", b.azureSnapshots},
		{"restore", b.restores},
		{"previous", b.previous},
		{"real-size", b.mediumCluster},
		{"real-size-large", b.largeCluster},
		{"questions", b.questions},
		{"questions-scale", b.questionsScale},
		{"questions-large", b.questionsLarge},
		{"restore-file", b.fileRestores},
		{"salvage", b.salvages},
		{"keys-apply", b.keysApply},
		{"drill", b.drills},
		{"standby", b.standbys},
		{"rebuild", b.rebuilds},
		{"record", b.records},
		{"catchup", b.catchUps},
		{"live", b.live},
		{"oversize", b.oversize},
		{"list", b.lists},
		{"cost", b.storeCost},
		{"copy-cost", b.copyCost},
		{"garbage", b.garbage},
		{"fleet", func() { b.fleets(clusters) }},
		{"health", b.health},
		{"stall", b.stalls},
		{"replace", b.replaces},
		{"start", b.starts},
		{"cluster", b.clusters},
		{"tls", b.tlsPlans},
		{"kube-inspect", b.kubeInspect},
		{"kube-verify", b.kubeVerify},
		{"size", b.programSize},
		{"page", b.statusPage},
		{"setup", b.firstBackup},
		{"scale-segments", func() { b.scaleSegments(segments) }},
		{"sizes", b.sizes},
	}
}

// bench is one run: what it has started, and what the current part has found.
type bench struct {
	lab.T
	mb, rounds int
	shrink     int
	releases   []string
	rig        *rig
	column     string // of the figures that are added now
	figures    []figure
}

// figure is one line of the page.
type figure struct {
	what, target string
	column       string // in a table with several values for each figure
	value        float64
	format       string // of value
	ok           bool
	detail       string // the two sides, in seconds
}

// ratio adds the median of a[i]/b[i], where the two were run in turn. A limit of 0 is no target.
func (b *bench) ratio(what string, limit float64, aName string, a []float64, bName string, c []float64) {
	b.Helper()
	b.ratioIn("s", what, limit, aName, a, bName, c)
}

// ratioIn is ratio for values in another unit than seconds.
func (b *bench) ratioIn(unit, what string, limit float64, aName string, a []float64, bName string,
	c []float64,
) {
	var r []float64
	for i := range a {
		r = append(r, a[i]/c[i])
	}
	v := median(r)
	f := figure{
		what: what, target: fmt.Sprintf("≤ %.2f", limit), value: v, format: "%.2f", ok: v <= limit,
		detail: fmt.Sprintf("%s %s %s; %s %s %s; ratios %s", aName, list(a), unit, bName, list(c), unit,
			list(r)),
	}
	if limit == 0 {
		f.target = "none"
	}
	b.add(f)
}

func (b *bench) limit(what string, limit float64, unit string, values []float64) {
	v := slices.Max(values)
	b.add(figure{what: what, target: fmt.Sprintf("≤ %g %s", limit, unit), value: v, format: "%.1f " +
		strings.ReplaceAll(unit, "%", "%%"), ok: v <= limit, detail: "highest of " + list(values)})
}

// inTurn runs each function once a round. A run pays for the writes of the one before it, so every other
// round has the reverse order.
func (b *bench) inTurn(runs ...func()) {
	for range b.rounds {
		for _, run := range runs {
			run()
		}
		slices.Reverse(runs)
	}
}

// waited adds the median of the seconds that an operator waits.
func (b *bench) waited(what string, seconds []float64) {
	b.add(figure{what: what, target: "none", value: median(seconds), format: "%.0f s", detail: list(seconds)})
}

func (b *bench) add(f figure) {
	b.figures = append(b.figures, f)
	fmt.Fprintf(os.Stderr, "bench: %s: "+f.format+" (target %s)\n       %s\n", f.what, f.value, f.target,
		f.detail)
}

func median(v []float64) float64 {
	s := slices.Sorted(slices.Values(v))
	return s[len(s)/2]
}

func list(v []float64) string {
	var s []string
	for _, x := range v {
		s = append(s, fmt.Sprintf("%.2f", x))
	}
	return strings.Join(s, " ")
}

// number formats a value with thousands separators, and with a decimal only if it is small.
func number(v float64) string {
	if v < 10 {
		return humanize.Ftoa(math.Round(v*10) / 10)
	}
	return humanize.Comma(int64(math.Round(v)))
}
