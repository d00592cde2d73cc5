package logview

import (
	"strings"
	"testing"
	"time"
)

func TestQueryRefuses(t *testing.T) {
	morning := time.Date(2026, 3, 29, 10, 0, 0, 0, time.UTC)
	for want, f := range map[string]Filter{
		"--since":       {Since: "soon"},
		"--until":       {Until: "soon"},
		"--until today": {Since: "yesterday", Until: "yesterday"},
		"yesterday 23":  {Since: "23:00"},
		"--tail":        {Tail: "-1"},
		"--grep":        {Grep: "a\nb"},
	} {
		if _, err := f.Query(morning); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: %v", f, err)
		}
	}
}
