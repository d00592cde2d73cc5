package updatetest

import "testing"

// recorder is a testing.TB that notes a fatal error, and goes on.
type recorder struct {
	testing.TB
	refused bool
}

func (r *recorder) Fatalf(string, ...any) { r.refused = true }

func TestRequested(t *testing.T) {
	for _, c := range []struct {
		value   string
		want    Request
		refused bool
	}{
		{value: ""},
		{value: "0"},
		{value: "1", want: Request{Results: true}},
		{value: "0.7", want: Request{Release: "0.7"}},
		{value: "1.0.1", want: Request{Release: "1.0.1"}},
		{value: "next", refused: true},
		{value: "../0.7", refused: true},
	} {
		t.Setenv("UPDATE", c.value)
		r := &recorder{TB: t}
		if got := Requested(r); got != c.want || r.refused != c.refused {
			t.Errorf("UPDATE=%s: got %+v, refused: %t; want %+v, %t", c.value, got, r.refused, c.want, c.refused)
		}
	}
}
