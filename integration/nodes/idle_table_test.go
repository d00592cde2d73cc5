package nodes

import (
	"fmt"
	"slices"
	"strings"

	"github.com/meshswarm/meshswarm/internal/testing/releasedtest"
)

// The candidates of BenchmarkIdle.
const (
	current = iota
	baseline
	onDocker
	candidates
)

// idleRow is a figure of BenchmarkIdle.
type idleRow struct {
	subject, figure string
	// values has a value for each node of each candidate that was measured.
	values [candidates][]float64
	// limit is the highest accepted ratio to the baseline; zero: none.
	limit float64
	// belowDocker: the figure has to be lower than Docker's.
	belowDocker bool
}

// ratio compares the means of the nodes or their highest values with the baseline, whichever is worse.
func (r *idleRow) ratio() (ratio float64, known bool) {
	now, then := r.values[current], r.values[baseline]
	if len(then) == 0 || mean(then) <= 0 {
		return 0, false
	}
	return max(mean(now)/mean(then), slices.Max(now)/slices.Max(then)), true
}

type idleTable []*idleRow

// misses describes the figures that exceed their limits.
func (t idleTable) misses() (lines []string) {
	for _, r := range t {
		name := r.subject + ": " + r.figure
		ratio, known := r.ratio()
		switch {
		case r.limit == 0 || len(r.values[baseline]) == 0:
		case !known:
			lines = append(lines, name+": nothing was counted for the last release")
		case ratio > r.limit:
			lines = append(lines, fmt.Sprintf("%s: %.2f times the last release's, limit %v", name, ratio, r.limit))
		}
		docker := r.values[onDocker]
		if r.belowDocker && len(docker) > 0 && mean(r.values[current]) >= mean(docker) {
			lines = append(lines, name+": not less than on Docker")
		}
	}
	return lines
}

// String returns the table in Markdown.
func (t idleTable) String() string {
	last := releasedtest.Last().Version
	text := "| | For each node or task | Result | " + last + " | Docker | Ratio to " + last + " | Limit |\n" +
		"|---|---|---|---|---|---|---|\n"
	for i, r := range t {
		var subject, ratio, limit string
		if i == 0 || t[i-1].subject != r.subject {
			subject = "**" + strings.ReplaceAll(r.subject, "-", " ") + "**"
		}
		if value, known := r.ratio(); known {
			ratio = fmt.Sprintf("%.2f", value)
		}
		if r.limit != 0 {
			limit = fmt.Sprint(r.limit)
		}
		cells := []string{subject, r.figure}
		for _, values := range r.values {
			cells = append(cells, cell(values))
		}
		text += "| " + strings.Join(append(cells, ratio, limit), " | ") + " |\n"
	}
	return text
}

// cell returns the mean of values, and the highest if there are several.
func cell(values []float64) string {
	switch len(values) {
	case 0:
		return ""
	case 1:
		return rounded(values[0])
	}
	return fmt.Sprintf("%s (%s)", rounded(mean(values)), rounded(slices.Max(values)))
}

func rounded(value float64) string {
	switch {
	case value >= 20:
		return fmt.Sprintf("%.0f", value)
	case value >= 1:
		return fmt.Sprintf("%.1f", value)
	}
	return fmt.Sprintf("%.2f", value)
}

func mean(values []float64) (sum float64) {
	for _, v := range values {
		sum += v
	}
	return sum / float64(len(values))
}
