package report

import (
	"encoding/json"
	"io"
	"time"
)

// Report has the results of a run of the benchmark.
type Report struct {
	Time    time.Time
	Machine []Fact
	// Rounds is how often each way was measured, for Seconds each time.
	Rounds      int
	Seconds     float64
	Calibration []Figure
	Sections    []Section
}

// Fact is a named property, of the machine or of a program.
type Fact struct{ Name, Value string }

// Figure is a measured value.
type Figure struct {
	Name  string
	Value float64
	Unit  string
}

// Section has the rows of one kind of network.
type Section struct {
	// ID is part of the charts' file names.
	ID, Title string
	// Note says how the rows were measured.
	Note string `json:",omitempty"`
	// Matrix means that the table has a column for each way, and no claims.
	Matrix bool `json:",omitempty"`
	Rows   []Row
}

// Row is one metric.
type Row struct {
	ID, Title, Unit string
	// Less means that less is better.
	Less bool
	// Series are the results of the ways. The first is ours.
	Series []Series
	Claims []Claim
}

// Series has the values of a way, one per round.
type Series struct {
	Name   string
	Values []float64
	// PerCPU has what was done per second of processor time, if that is meaningful.
	PerCPU []float64 `json:",omitempty"`
	// Missing is the reason why the way was not measured.
	Missing string `json:",omitempty"`
}

// Relation is how a claim compares two ways.
type Relation string

const (
	// Ratio is ours divided by theirs, which must not be lower than the claim.
	Ratio Relation = "ratio"
	// RatioPerCPU is like Ratio, for what is done per second of processor time.
	RatioPerCPU Relation = "ratio per processor second"
	// Added is ours minus theirs, which must not be higher than the claim.
	Added Relation = "added"
	// Limit is ours alone, which must not be higher than the claim.
	Limit Relation = "limit"
)

// Claim is what the data plane must reach, and what it aims for.
type Claim struct {
	// Against is the name of the other way; empty for a Limit.
	Against   string `json:",omitempty"`
	Relation  Relation
	Must, Aim float64
	// Verdict is the result; Judge sets it.
	Verdict Verdict
}

// Verdict is the result of a claim.
type Verdict struct {
	Spread
	// PerCPU is the ratio per second of processor time, if both ways have it.
	PerCPU float64 `json:",omitempty"`
	// Word is aim, must, missed, or open (not measured).
	Word string
}

// The words of verdicts.
const (
	Aimed  = "aim"
	Met    = "must"
	Missed = "missed"
	Open   = "open"
)

// Judge sets the verdicts.
func (r *Report) Judge() {
	for _, s := range r.Sections {
		for _, row := range s.Rows {
			for i := range row.Claims {
				row.Claims[i].Verdict = row.judge(row.Claims[i])
			}
		}
	}
}

func (r Row) judge(c Claim) Verdict {
	ours, theirs := r.Series[0], Series{}
	for _, s := range r.Series[1:] {
		if s.Name == c.Against {
			theirs = s
		}
	}
	var each []float64
	switch c.Relation {
	case Ratio:
		each = pairs(ours.Values, theirs.Values, over)
	case RatioPerCPU:
		each = pairs(ours.PerCPU, theirs.PerCPU, over)
	case Added:
		each = pairs(ours.Values, theirs.Values, func(a, b float64) float64 { return a - b })
	case Limit:
		each = ours.Values
	}
	if len(each) == 0 || ours.Missing != "" || theirs.Missing != "" {
		return Verdict{Word: Open}
	}
	v := Verdict{Spread: SpreadOf(each), PerCPU: SpreadOf(pairs(ours.PerCPU, theirs.PerCPU, over)).Median}
	reached := func(mark float64) bool {
		if c.Relation == Ratio || c.Relation == RatioPerCPU {
			return v.Median >= mark
		}
		return v.Median <= mark
	}
	switch {
	case reached(c.Aim):
		v.Word = Aimed
	case reached(c.Must):
		v.Word = Met
	default:
		v.Word = Missed
	}
	return v
}

func over(a, b float64) float64 { return a / b }

// WriteJSON writes the report for machines.
func (r *Report) WriteJSON(w io.Writer) error {
	e := json.NewEncoder(w)
	e.SetIndent("", "  ")
	return e.Encode(r)
}
