package main

import (
	"io"
	"strings"
	"testing"
)

func TestSkipped(t *testing.T) {
	lacking, having, many := recorded(t, "lacking"), recorded(t, "having"), recorded(t, "many")
	for _, c := range []struct {
		name   string
		stages []string
		want   string // empty for an error
	}{
		{"tests and subtests", []string{lacking, many}, "-run=^(TestMany|TestNeeds)$\n./sample/good\n./sample/many\n"},
		{"another stage has run one", []string{lacking, having, many}, "-run=^(TestMany)$\n./sample/many\n"},
		{"none", []string{having}, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			var out strings.Builder
			err := printSkipped(recordAll(t, io.Discard, c.stages...), &out)
			if out.String() != c.want || (err != nil) != (c.want == "") {
				t.Errorf("got %q and %v, want %q", out.String(), err, c.want)
			}
		})
	}
}
