package main

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestRates(t *testing.T) {
	const (
		steady = `{"Action":"pass","Package":"a","Test":"TestSteady"}` + "\n"
		passes = `{"Action":"pass","Package":"a","Test":"TestFlaky"}` + "\n"
		fails  = `{"Action":"fail","Package":"a","Test":"TestFlaky"}` + "\n"
		leaks  = `{"Action":"fail","Package":"a"}` + "\n"
		green  = steady + passes + "stage-exit 0\n"
		red    = steady + fails + "stage-exit 1\n"
	)
	for _, c := range []struct {
		name   string
		rounds []string
		failed bool
		want   []string
	}{
		{name: "all pass", rounds: []string{green, green},
			want: []string{"2 of 2 rounds passed", "  0 %  0 of 2  a TestFlaky\n"}},
		{name: "a flaky test", rounds: []string{green, red, green, green}, failed: true,
			want: []string{"3 of 4 rounds passed",
				" 25 %  1 of 4  a TestFlaky (stage1)\n    0 %  0 of 4  a TestSteady\n"}},
		{name: "a package that leaks", rounds: []string{steady + leaks + "stage-exit 1\n", green}, failed: true,
			want: []string{" 50 %  1 of 2  a (stage0)\n"}},
		{name: "a round that fails without a test", rounds: []string{green, "stage-exit 2\n"}, failed: true,
			want: []string{"1 of 2 rounds passed", "stage stage1 ended with 2"}},
		{name: "an interrupted round", rounds: []string{green, steady}, want: []string{"1 of 1 rounds passed"}},
		{name: "an interrupted round with a failure", rounds: []string{green, fails}, failed: true,
			want: []string{"1 of 2 rounds passed"}},
		{name: "no whole round", rounds: []string{steady}, failed: true, want: []string{"0 of 0 rounds passed"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := recordAll(t, io.Discard, c.rounds...)
			var out strings.Builder
			err := rates(dir, &out)
			if err != nil && !errors.Is(err, errFailed) {
				t.Fatal(err)
			}
			if failed := err != nil; failed != c.failed {
				t.Errorf("failed is %v, want %v", failed, c.failed)
			}
			details, err := os.ReadFile(filepath.Join(dir, "rates.txt"))
			if err != nil {
				t.Fatal(err)
			}
			out.Write(details)
			for _, want := range c.want {
				if !strings.Contains(out.String(), want) {
					t.Errorf("no %q in:\n%s", want, out.String())
				}
			}
		})
	}
}
