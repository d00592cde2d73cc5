package report

import (
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
)

// WriteTable writes the report in Markdown. charts is the directory of the SVG files, relative to the text; empty omits
// them.
func (r *Report) WriteTable(w io.Writer, charts string) error {
	var b strings.Builder
	fmt.Fprintf(&b, "%s, %d rounds of %.3g s. Median (lowest to highest).\n",
		r.Time.UTC().Format("2006-01-02 15:04 UTC"), r.Rounds, r.Seconds)
	b.WriteString("\n| machine | |\n|---|---|\n")
	for _, f := range r.Machine {
		fmt.Fprintf(&b, "| %s | %s |\n", f.Name, f.Value)
	}
	for _, f := range r.Calibration {
		fmt.Fprintf(&b, "| %s | %s %s |\n", f.Name, number(f.Value), f.Unit)
	}
	for _, s := range r.Sections {
		fmt.Fprintf(&b, "\n## %s\n\n", s.Title)
		if s.Note != "" {
			fmt.Fprintf(&b, "%s\n\n", s.Note)
		}
		if s.Matrix {
			matrix(&b, s)
			missing(&b, s)
			continue
		}
		b.WriteString("| metric | ours | against | theirs | result | per CPU second | must | aim | |\n" +
			"|---|---|---|---|---|---|---|---|---|\n")
		for _, row := range s.Rows {
			title := row.Title
			if charts != "" {
				title = fmt.Sprintf("[%s](%s/%s)", row.Title, charts, row.File(s))
			}
			for _, line := range row.lines() {
				fmt.Fprintf(&b, "| %s | %s |\n", title, strings.Join(line, " | "))
				title = ""
			}
		}
		missing(&b, s)
	}
	_, err := io.WriteString(w, b.String())
	return err
}

// matrix writes the medians of a section, with a column for each way.
func matrix(b *strings.Builder, s Section) {
	var ways []string
	for _, row := range s.Rows {
		for _, way := range row.Series {
			if !slices.Contains(ways, way.Name) {
				ways = append(ways, way.Name)
			}
		}
	}
	fmt.Fprintf(b, "| | %s |\n|---|%s\n", strings.Join(ways, " | "), strings.Repeat("--:|", len(ways)))
	for _, row := range s.Rows {
		cells := make([]string, len(ways))
		for _, way := range row.Series {
			cells[slices.Index(ways, way.Name)] = strings.TrimSpace(way.text(""))
		}
		fmt.Fprintf(b, "| %s | %s |\n", row.Title, strings.Join(cells, " | "))
	}
}

// lines returns the cells after the metric's name: one line for each claim, then one for each other way.
func (r Row) lines() [][]string {
	var lines [][]string
	claimed := map[string]bool{r.Series[0].Name: true}
	for _, c := range r.Claims {
		claimed[c.Against] = true
		sign := "≥"
		if c.Relation == Added || c.Relation == Limit {
			sign = "≤"
		}
		cell := Series.text
		if c.Relation == RatioPerCPU {
			cell = Series.textPerCPU
		}
		ours, theirs := cell(r.Series[0], r.Unit), ""
		for _, s := range r.Series[1:] {
			if s.Name == c.Against {
				theirs = cell(s, r.Unit)
			}
		}
		result, perCPU := "", ""
		if v := c.Verdict; v.Word != Open && c.Relation != Limit {
			result = v.text()
			if v.PerCPU != 0 && c.Relation != RatioPerCPU {
				perCPU = number(v.PerCPU)
			}
		}
		lines = append(lines, []string{ours, c.Against, theirs, result, perCPU, sign + " " + number(c.Must),
			number(c.Aim), c.Verdict.Word})
	}
	for _, s := range r.Series[1:] {
		if claimed[s.Name] {
			continue
		}
		result, perCPU := "", ""
		if each := pairs(r.Series[0].Values, s.Values, over); len(each) > 0 {
			result = SpreadOf(each).text()
			if p := SpreadOf(pairs(r.Series[0].PerCPU, s.PerCPU, over)); p.Median != 0 {
				perCPU = number(p.Median)
			}
		}
		lines = append(lines, []string{r.Series[0].text(r.Unit), s.Name, s.text(r.Unit), result, perCPU, "", "", ""})
	}
	return lines
}

// missing lists the ways that could not be measured, each once.
func missing(b *strings.Builder, s Section) {
	seen := map[string]bool{}
	for _, row := range s.Rows {
		for _, way := range row.Series {
			line := fmt.Sprintf("- %s: %s\n", way.Name, strings.Join(strings.Fields(way.Missing), " "))
			if way.Missing == "" || seen[line] {
				continue
			}
			if len(seen) == 0 {
				b.WriteString("\nLeft out:\n\n")
			}
			seen[line] = true
			b.WriteString(line)
		}
	}
}

func (s Series) text(unit string) string {
	if s.Missing != "" || len(s.Values) == 0 {
		return "–"
	}
	return number(SpreadOf(s.Values).Median) + " " + unit
}

// textPerCPU is like text, for what was done per second of processor time.
func (s Series) textPerCPU(unit string) string {
	return Series{Values: s.PerCPU, Missing: s.Missing}.text(unit + " of CPU")
}

func (s Spread) text() string {
	if s.Low == s.High {
		return number(s.Median)
	}
	return fmt.Sprintf("%s (%s to %s)", number(s.Median), number(s.Low), number(s.High))
}

// number formats a value with three significant digits, and integers without a fraction.
func number(v float64) string {
	switch a := math.Abs(v); {
	case a >= 100:
		return fmt.Sprintf("%.0f", v)
	case a >= 10:
		return strings.TrimSuffix(fmt.Sprintf("%.1f", v), ".0")
	}
	s := fmt.Sprintf("%.2f", v)
	return strings.TrimSuffix(strings.TrimRight(s, "0"), ".")
}
