package main

import (
	"fmt"
	"html"
	"math"
	"slices"
	"strings"

	"github.com/dustin/go-humanize"
)

// A panel is one chart. Both axes are logarithmic, so all values must be positive.
type panel struct {
	Title string    `json:"title"`
	Axis  string    `json:"axis"`
	X     []float64 `json:"x"` // ascending
	Lines []line    `json:"lines"`
	// Slope is the exponent of the dashed line that continues each first value: 0 is flat, 1 linear.
	Slope float64 `json:"slope"`
}

// A line has one value for each x of its panel.
type line struct {
	Name string    `json:"name"`
	Y    []float64 `json:"y"`
}

// The size of a panel, and the edges of the area in which it has values, in pixels.
const (
	panelWidth, panelHeight = 420, 300
	plotLeft, plotRight     = 50, 380
	plotTop, plotBottom     = 70, 235
)

// lineColors can be told apart with any common color vision deficiency (Okabe and Ito).
var lineColors = []string{"#0072b2", "#b34700"}

// drawPanels returns an SVG document with two panels in each row.
func drawPanels(panels []panel) string {
	var svg strings.Builder
	width, height := 2*panelWidth, (len(panels)+1)/2*panelHeight
	fmt.Fprintf(&svg, `<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%d"
  font-family="sans-serif" font-size="12" text-anchor="middle">
<rect width="100%%" height="100%%" fill="white"/>
`, width, height)
	for i, p := range panels {
		fmt.Fprintf(&svg, "<g transform=\"translate(%d %d)\">\n", i%2*panelWidth, i/2*panelHeight)
		p.draw(&svg)
		svg.WriteString("</g>\n")
	}
	return svg.String() + "</svg>\n"
}

func (p panel) draw(svg *strings.Builder) {
	text := func(x, y float64, color, s string) {
		fmt.Fprintf(svg, "<text x=\"%.0f\" y=\"%.0f\" fill=\"%s\">%s</text>\n", x, y, color,
			html.EscapeString(s))
	}
	const middle = (plotLeft + plotRight) / 2
	first, last := p.X[0], p.X[len(p.X)-1]
	var values []float64
	for _, l := range p.Lines {
		values = append(append(values, l.Y...), p.expected(l))
	}
	// The margin keeps small differences small.
	toX := logScale(first, last, plotLeft, plotRight)
	toY := logScale(slices.Min(values)/1.5, slices.Max(values)*1.5, plotBottom, plotTop)
	text(middle, 24, "black", p.Title+" (dashed: "+[]string{"flat", "linear"}[int(p.Slope)]+")")
	text(middle, plotBottom+45, "black", p.Axis)
	for _, x := range p.X {
		fmt.Fprintf(svg, "<path d=\"M%.0f %dV%d\" stroke=\"#ddd\"/>\n", toX(x), plotTop, plotBottom)
		text(toX(x), plotBottom+25, "black", number(x))
	}
	for i, l := range p.Lines {
		color, points := lineColors[i%len(lineColors)], ""
		text(middle-70+140*float64(i), 44, color, l.Name)
		for k, y := range l.Y {
			points += fmt.Sprintf(" %.0f,%.0f", toX(p.X[k]), toY(y))
			offset := -8.0
			if slices.ContainsFunc(p.Lines, func(o line) bool { return o.Y[k] > y }) {
				offset = 17
			}
			text(toX(p.X[k]), toY(y)+offset, color, number(y))
		}
		fmt.Fprintf(svg, "<polyline points=%q fill=\"none\" stroke=%q stroke-width=\"2\"/>\n", points[1:],
			color)
		fmt.Fprintf(svg, "<path d=\"M%d %.0fL%d %.0f\" stroke=%q stroke-dasharray=\"2 4\"/>\n", plotLeft,
			toY(l.Y[0]), plotRight, toY(p.expected(l)), color)
	}
}

// expected returns where the dashed line of l ends.
func (p panel) expected(l line) float64 { return l.Y[0] * math.Pow(p.X[len(p.X)-1]/p.X[0], p.Slope) }

// logScale maps the values from low to high onto a range of pixels.
func logScale(low, high, from, to float64) func(float64) float64 {
	return func(v float64) float64 { return from + (to-from)*math.Log(v/low)/math.Log(high/low) }
}

// number formats a value with thousands separators, and with a decimal only if it is small.
func number(v float64) string {
	if v < 10 {
		return humanize.Ftoa(math.Round(v*10) / 10)
	}
	return humanize.Comma(int64(math.Round(v)))
}
