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
		{"tests and subtests", []string{lacking, many}, "-run=^(TestMany|TestNeeds)$ ./sample/good ./sample/many"},
		{"another stage has run one", []string{lacking, having, many}, "-run=^(TestMany)$ ./sample/many"},
		{"none", []string{having}, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			args, err := skippedIn(recordAll(t, io.Discard, c.stages...))
			if got := strings.Join(args, " "); got != c.want || (err != nil) != (c.want == "") {
				t.Errorf("got %q and %v, want %q", got, err, c.want)
			}
		})
	}
}
