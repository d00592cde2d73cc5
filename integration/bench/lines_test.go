package main

import (
	"regexp"
	"slices"
	"testing"
)

// TestOnly: the name of a row or cell selects that alone, and only its line is started.
func TestOnly(t *testing.T) {
	all := jobs(options{only: regexp.MustCompile("")})
	if want := 4 + 12 + 12; len(all) != want {
		t.Errorf("%d jobs, want %d", len(all), want)
	}
	for _, j := range all {
		for _, id := range j.ids {
			o := options{only: regexp.MustCompile("^" + regexp.QuoteMeta(j.section+"/"+id) + "$")}
			got := jobs(o)
			if len(got) != 1 || got[0].route != j.route || !slices.Equal(got[0].ids, []string{id}) {
				t.Errorf("%s selects %+v", o.only, got)
			}
		}
	}
}
