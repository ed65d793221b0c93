// Command bench measures what docs/reference/performance.md says: each figure is a ratio of two things that were run in
// turn on this machine, because absolute times vary from run to run. It writes the numbers as they are, also
// when they fall short of their target.
package main

import (
	"flag"
	"fmt"
	"log"
	"os"
	"slices"
	"strconv"
	"strings"

	"etcd-steward/backup/repo/object"
	"etcd-steward/integration/lab"
)

func main() {
	out := flag.String("o", "", "write the page here (default: standard output)")
	size := flag.Int("mb", 2000, "size of the database in MB")
	rounds := flag.Int("rounds", 5, "how often each pair is run")
	clusters := flag.Int("clusters", 1000, "how many clusters the part fleet has")
	only := flag.String("only", "",
		"comma-separated parts: snapshot, snapshot-dense, catchup, live, "+
			"restore, drill, rebuild, record, oversize, list, garbage, health, "+
			"fleet, replace, cluster, tls, kube-inspect, kube-verify, setup, page, standby, "+
			"scale-size, scale-segments (default: all)")
	segments := flag.Int("segments", 1_000_000, "how many segments the part scale-segments ends with")
	plot := flag.String("plot", "", "write the SVG plot of the parts scale-size and scale-segments here")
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
	os.Exit(lab.Run(func(t lab.T) {
		b := &bench{T: t, mb: *size, rounds: *rounds}
		for _, part := range b.parts(*clusters, *segments) {
			if *only == "" || slices.Contains(strings.Split(*only, ","), part.name) {
				part.run()
			}
		}
		if *plot != "" {
			b.write(*plot, drawPanels(b.panels))
		}
		b.write(*out, b.page())
	}))
}

// write writes a file; the path "" is standard output.
func (b *bench) write(path, text string) {
	if path == "" {
		fmt.Print(text)
	} else if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		b.Fatalf("write %s: %v", path, err)
	}
}

// part is a group of figures that -only can name.
type part struct {
	name string
	run  func()
}

func (b *bench) parts(clusters, segments int) []part {
	return []part{
		{"snapshot", b.snapshots},
		{"snapshot-dense", b.denseSnapshots},
		{"restore", b.restores},
		{"drill", b.drills},
		{"standby", b.standbys},
		{"rebuild", b.rebuilds},
		{"record", b.records},
		{"catchup", b.catchUps},
		{"live", b.live},
		{"oversize", b.oversize},
		{"list", b.lists},
		{"garbage", b.garbage},
		{"fleet", func() { b.fleets(clusters) }},
		{"health", b.health},
		{"replace", b.replaces},
		{"cluster", b.clusters},
		{"tls", b.tlsPlans},
		{"kube-inspect", b.kubeInspect},
		{"kube-verify", b.kubeVerify},
		{"page", b.statusPage},
		{"setup", b.firstBackup},
		{"scale-segments", func() { b.scaleSegments(segments) }},
		{"scale-size", b.scaleSize},
	}
}

// bench is one run: what it has started, and what it has found.
type bench struct {
	lab.T
	mb, rounds int
	rig        *rig
	figures    []figure
	panels     []panel
}

// figure is one line of the page.
type figure struct {
	what, target string
	value        float64
	format       string // of value
	ok           bool
	detail       string // the two sides, in seconds
}

// ratio adds the median of a[i]/b[i], where the two were run in turn.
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
	b.add(f)
}

func (b *bench) limit(what string, limit float64, unit string, values []float64) {
	v := slices.Max(values)
	b.add(figure{what: what, target: fmt.Sprintf("≤ %g %s", limit, unit), value: v, format: "%.1f " +
		strings.ReplaceAll(unit, "%", "%%"), ok: v <= limit, detail: "highest of " + list(values)})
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
