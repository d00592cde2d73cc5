package commands

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/meshswarm/meshswarm/integration/internal/lab"
	"github.com/meshswarm/meshswarm/internal/testing/releasedtest"
)

// tablePattern finds the table in a document.
const tablePattern = `(?m)^\| Command \| Result \|.*\n(\|.*\n)*`

// row is a figure, for which less is better.
type row struct {
	name, unit string
	// peer is the name of the tool that the peer's values belong to.
	peer string
	// values has the rounds of each candidate that was measured.
	values [candidates][]float64
	// The goal is a highest value, or a highest ratio to the peer. A row with neither only informs.
	maxValue, maxRatio float64
}

func (r *row) add(c *candidate, value float64) {
	r.values[c.kind] = append(r.values[c.kind], value)
}

func (r *row) median(k kind) float64 { return lab.Median(r.values[k]) }

func (r *row) misses() bool {
	if r.maxRatio != 0 {
		return r.median(current) > r.maxRatio*r.median(peer)
	}
	return r.maxValue != 0 && r.median(current) > r.maxValue
}

func (r *row) goal() string {
	switch {
	case r.maxRatio != 0:
		return fmt.Sprintf("%v × %s", r.maxRatio, r.peer)
	case r.maxValue != 0:
		return r.format(r.maxValue)
	}
	return ""
}

func (r *row) verdict() string {
	switch {
	case r.goal() == "":
		return ""
	case r.misses():
		return "**no**"
	}
	return "yes"
}

// format rounds a value to three digits, or to a whole number if it has more.
func (r *row) format(value float64) string {
	text := strconv.FormatFloat(value, 'g', 3, 64)
	if value >= 100 {
		text = fmt.Sprintf("%.0f", value)
	}
	return strings.TrimSpace(text + " " + r.unit)
}

func (r *row) cell(k kind) string {
	switch {
	case len(r.values[k]) == 0:
		return ""
	case k == peer:
		return r.peer + ": " + r.format(r.median(k))
	}
	return r.format(r.median(k))
}

func (r *row) ratioTo(k kind) string {
	if len(r.values[k]) == 0 || r.median(k) == 0 {
		return ""
	}
	return fmt.Sprintf("%.2f", r.median(current)/r.median(k))
}

func (r *row) String() string {
	cells := []string{
		r.name, r.cell(current), r.cell(last), r.cell(peer), r.ratioTo(last), r.ratioTo(peer), r.goal(), r.verdict(),
	}
	return "| " + strings.Join(cells, " | ") + " |\n"
}

type table []*row

// String returns the table in Markdown.
func (t table) String() string {
	const header = "| Command | Result | %[1]s | Peer | Ratio to %[1]s | Ratio to the peer | Goal | Met |\n" +
		"|---|---|---|---|---|---|---|---|\n"

	text := fmt.Sprintf(header, releasedtest.Last().Version)
	for _, r := range t {
		text += r.String()
	}
	return text
}

func TestRows(t *testing.T) {
	values := [candidates][]float64{current: {1, 90, 2}, last: {2500}, peer: {8}}
	for _, c := range []struct {
		name string
		row  row
		want string
	}{
		{"no goal", row{values: values}, "2 | 2500 | P: 8 | 0.00 | 0.25 |  | "},
		{"a value at its goal", row{values: values, maxValue: 2}, "2 | 2500 | P: 8 | 0.00 | 0.25 | 2 | yes"},
		{"a ratio at its goal", row{values: values, maxRatio: 0.25}, "0.25 | 0.25 × P | yes"},
		{"a ratio above its goal", row{values: values, maxRatio: 0.2}, "0.25 | 0.2 × P | **no**"},
		{
			"a value above its goal, without others",
			row{values: [candidates][]float64{current: {0.31234}}, unit: "s", maxValue: 0.3},
			"0.312 s |  |  |  |  | 0.3 s | **no**",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			c.row.peer = "P"
			text := table{&c.row}.String()
			if !strings.HasSuffix(text, c.want+" |\n") {
				t.Errorf("the table is\n%swant a row that ends with %q", text, c.want)
			}
			if found := regexp.MustCompile(tablePattern).FindString("before\n\n" + text + "\nafter\n"); found != text {
				t.Errorf("the next run would replace %q, want %q", found, text)
			}
		})
	}
}
