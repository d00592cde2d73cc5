package report

import (
	"bytes"
	"encoding/json"
	"encoding/xml"
	"errors"
	"io"
	"reflect"
	"strings"
	"testing"
	"time"
)

func TestSpread(t *testing.T) {
	for _, test := range []struct {
		values []float64
		want   Spread
	}{
		{nil, Spread{}},
		{[]float64{3}, Spread{3, 3, 3}},
		{[]float64{9, 1, 5}, Spread{5, 1, 9}},
		{[]float64{4, 1, 2, 9}, Spread{3, 1, 9}},
	} {
		if got := SpreadOf(test.values); got != test.want {
			t.Errorf("%v: %v, want %v", test.values, got, test.want)
		}
	}
}

// TestJudgeByRound: a machine that becomes slower during the run does not change a ratio, because rounds are compared
// one by one.
func TestJudgeByRound(t *testing.T) {
	row := Row{Series: []Series{
		{Name: "ours", Values: []float64{8, 4, 2}, PerCPU: []float64{4, 2, 1}},
		{Name: "theirs", Values: []float64{10, 5, 2.5}, PerCPU: []float64{8, 4, 2}},
	}}
	v := row.judge(Claim{Against: "theirs", Relation: Ratio, Must: 0.5, Aim: 0.9})
	if want := (Verdict{Spread: Spread{0.8, 0.8, 0.8}, PerCPU: 0.5, Word: Met}); v != want {
		t.Errorf("%+v, want %+v", v, want)
	}
}

func TestJudge(t *testing.T) {
	row := Row{Series: []Series{
		{Name: "ours", Values: []float64{100, 110, 120}, PerCPU: []float64{30, 30, 30}},
		{Name: "theirs", Values: []float64{50, 50, 50}, PerCPU: []float64{10, 10, 10}},
		{Name: "absent", Missing: "not installed"},
	}}
	for _, test := range []struct {
		claim Claim
		want  string
	}{
		{Claim{Against: "theirs", Relation: Ratio, Must: 1, Aim: 2.2}, Aimed},
		{Claim{Against: "theirs", Relation: Ratio, Must: 2.3, Aim: 3}, Missed},
		{Claim{Against: "theirs", Relation: RatioPerCPU, Must: 2, Aim: 10}, Met},
		{Claim{Against: "theirs", Relation: Added, Must: 60, Aim: 20}, Met},
		{Claim{Against: "theirs", Relation: Added, Must: 59, Aim: 20}, Missed},
		{Claim{Relation: Limit, Must: 200, Aim: 110}, Aimed},
		{Claim{Relation: Limit, Must: 109, Aim: 1}, Missed},
		{Claim{Against: "absent", Relation: Ratio, Must: 1, Aim: 1}, Open},
		{Claim{Against: "unheard of", Relation: Ratio, Must: 1, Aim: 1}, Open},
	} {
		if got := row.judge(test.claim); got.Word != test.want {
			t.Errorf("%+v: %+v, want %s", test.claim, got, test.want)
		}
	}
}

func example() *Report {
	r := &Report{
		Time: time.Date(2026, 1, 2, 3, 4, 0, 0, time.UTC), Machine: []Fact{{"kernel", "Linux 6"}}, Rounds: 2,
		Seconds:     0.5,
		Calibration: []Figure{{"memory copy", 12.34, "GB/s"}},
		Sections: []Section{{ID: "wire", Title: "Over a wire", Rows: []Row{{
			ID: "mesh", Title: "two nodes <1>", Unit: "Gbit/s",
			Series: []Series{{Name: "ours", Values: []float64{2, 3}}, {Name: "theirs", Values: []float64{1, 2}},
				{Name: "other", Values: []float64{1, 1}}, {Name: "gone", Missing: "not\ninstalled"}},
			Claims: []Claim{{Against: "theirs", Relation: Ratio, Must: 1, Aim: 3},
				{Against: "gone", Relation: Ratio, Must: 1, Aim: 3}},
		}}}},
	}
	r.Judge()
	return r
}

func TestTable(t *testing.T) {
	var b strings.Builder
	if err := example().WriteTable(&b, "."); err != nil {
		t.Fatal(err)
	}
	const want = `2026-01-02 03:04 UTC, 2 rounds of 0.5 s. Median (lowest to highest).

| machine | |
|---|---|
| kernel | Linux 6 |
| memory copy | 12.3 GB/s |

## Over a wire

| metric | ours | against | theirs | result | per CPU second | must | aim | |
|---|---|---|---|---|---|---|---|---|
| [two nodes <1>](./mesh-wire.svg) | 2.5 Gbit/s | theirs | 1.5 Gbit/s | 1.75 (1.5 to 2) |  | ≥ 1 | 3 | must |
|  | 2.5 Gbit/s | gone | – |  |  | ≥ 1 | 3 | open |
|  | 2.5 Gbit/s | other | 1 Gbit/s | 2.5 (2 to 3) |  |  |  |  |

Left out:

- gone: not installed
`
	if b.String() != want {
		t.Errorf("got\n%s\nwant\n%s", b.String(), want)
	}
}

func TestJSON(t *testing.T) {
	r := example()
	var b bytes.Buffer
	if err := r.WriteJSON(&b); err != nil {
		t.Fatal(err)
	}
	var back Report
	if err := json.Unmarshal(b.Bytes(), &back); err != nil {
		t.Fatal(err)
	}
	if !reflect.DeepEqual(&back, r) {
		t.Errorf("got %+v, want %+v", &back, r)
	}
}

// TestSVG: the chart is well-formed, even if nothing was measured, and all bars are within it.
func TestSVG(t *testing.T) {
	for _, row := range []Row{example().Sections[0].Rows[0],
		{Title: "nothing", Series: []Series{{Name: "ours", Missing: "away"}}}} {
		var b bytes.Buffer
		if err := row.WriteSVG(&b); err != nil {
			t.Fatal(err)
		}
		bars := 0
		for d := xml.NewDecoder(&b); ; {
			token, err := d.Token()
			if errors.Is(err, io.EOF) {
				break
			}
			if err != nil {
				t.Fatalf("%s: %v", row.Title, err)
			}
			if e, ok := token.(xml.StartElement); ok && e.Name.Local == "rect" {
				bars++
			}
		}
		measured := 1 // the background
		for _, s := range row.Series {
			if s.Missing == "" {
				measured++
			}
		}
		if bars != measured {
			t.Errorf("%s: %d rectangles, want %d", row.Title, bars, measured)
		}
	}
}

func TestNumber(t *testing.T) {
	for v, want := range map[float64]string{0: "0", 0.051: "0.05", 1: "1", 2.5: "2.5", 12: "12", 12.34: "12.3",
		123.4: "123", -45.67: "-45.7", 20000: "20000"} {
		if got := number(v); got != want {
			t.Errorf("%v: %q, want %q", v, got, want)
		}
	}
}

// TestMatrix: each way has a column, also one that only some rows have, and a way that failed is named.
func TestMatrix(t *testing.T) {
	r := Report{Sections: []Section{{Title: "Lines", Note: "One round.", Matrix: true, Rows: []Row{
		{Title: "near", Series: []Series{{Name: "A", Values: []float64{96.5}}, {Name: "C", Missing: "refused"}}},
		{Title: "far", Series: []Series{{Name: "B", Values: []float64{1, 2, 9}}, {Name: "A", Values: []float64{3}}}},
	}}}}
	var b strings.Builder
	if err := r.WriteTable(&b, ""); err != nil {
		t.Fatal(err)
	}
	const want = `## Lines

One round.

| | A | C | B |
|---|--:|--:|--:|
| near | 96.5 | – |  |
| far | 3 |  | 2 |

Left out:

- C: refused
`
	if !strings.HasSuffix(b.String(), want) {
		t.Errorf("got\n%s\nwant\n%s", &b, want)
	}
}
