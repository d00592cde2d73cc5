package devices

import (
	"strings"
	"testing"
)

func FuzzProblems(f *testing.F) {
	f.Add(`[{"entry":"/dev/a","why":"b","leftOut":true}]`)
	f.Add(`[null]`)
	f.Add(strings.Repeat("€", maxWhy))
	f.Fuzz(func(t *testing.T, text string) {
		labels := map[string]string{ProblemsLabel: text}
		_, _ = Problems(labels) // it must not panic
		SetProblems(labels, []Problem{{Entry: "/dev/a", Why: text, LeftOut: true}})
		leftOut, _ := Problems(labels)
		if len(leftOut) != 1 || len([]rune(leftOut[0].Why)) > maxWhy+1 {
			t.Errorf("the label %q has %v", labels[ProblemsLabel], leftOut)
		}
	})
}
