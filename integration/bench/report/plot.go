package report

import (
	"cmp"
	"fmt"
	"html"
	"io"
	"strings"
)

// File returns the name of the row's chart in a section.
func (r Row) File(s Section) string { return r.ID + "-" + s.ID + ".svg" }

// Sizes of the chart, in pixels.
const (
	plotWidth  = 760
	plotLabel  = 230
	plotValue  = 110
	plotBar    = 22
	plotGap    = 10
	plotHeader = 44
)

// WriteSVG draws a row: for each way a bar up to its median, and a line from its lowest to its highest value.
func (r Row) WriteSVG(w io.Writer) error {
	most := 0.0
	for _, s := range r.Series {
		most = max(most, SpreadOf(s.Values).High)
	}
	most = cmp.Or(most, 1)
	scale := (plotWidth - plotLabel - plotValue) / most
	height := plotHeader + len(r.Series)*(plotBar+plotGap) + plotGap
	better := "more is better"
	if r.Less {
		better = "less is better"
	}
	var b strings.Builder
	fmt.Fprintf(&b, `<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%d" viewBox="0 0 %[1]d %[2]d" `+
		`font-family="sans-serif" font-size="13">`+"\n", plotWidth, height)
	fmt.Fprintf(&b, `<rect width="100%%" height="100%%" fill="#ffffff"/>`+"\n")
	fmt.Fprintf(&b, `<text x="10" y="20" font-size="15" font-weight="bold" fill="#1b1f24">%s</text>`+"\n",
		html.EscapeString(r.Title))
	fmt.Fprintf(&b, `<text x="10" y="37" fill="#57606a">%s, %s</text>`+"\n", html.EscapeString(r.Unit), better)
	for i, s := range r.Series {
		y := plotHeader + plotGap + i*(plotBar+plotGap)
		color, text := "#8c959f", "not measured"
		if i == 0 {
			color = "#0969da"
		}
		v := SpreadOf(s.Values)
		end := plotLabel + v.Median*scale
		if s.Missing == "" && len(s.Values) > 0 {
			text = number(v.Median)
			fmt.Fprintf(&b, `<rect x="%d" y="%d" width="%.1f" height="%d" fill="%s"/>`+"\n", plotLabel, y,
				v.Median*scale, plotBar, color)
			fmt.Fprintf(&b, `<path d="M%.1f %dH%.1f" stroke="#1b1f24" stroke-width="2"/>`+"\n", plotLabel+v.Low*scale,
				y+plotBar/2, plotLabel+v.High*scale)
			end = plotLabel + v.High*scale
		}
		fmt.Fprintf(&b, `<text x="%d" y="%d" text-anchor="end" fill="#1b1f24">%s</text>`+"\n", plotLabel-8, y+16,
			html.EscapeString(s.Name))
		fmt.Fprintf(&b, `<text x="%.1f" y="%d" fill="#1b1f24">%s</text>`+"\n", end+6, y+16, text)
	}
	b.WriteString("</svg>\n")
	_, err := io.WriteString(w, b.String())
	return err
}
