package dockertime

import (
	"strings"
	"testing"
	"time"

	"github.com/docker/docker/api/types/filters"
)

var now = time.Date(2026, 5, 1, 12, 0, 0, 0, time.FixedZone("CEST", 2*60*60))

func TestParse(t *testing.T) {
	for text, want := range map[string]time.Time{
		"":                     {},
		"0":                    time.Unix(0, 0),
		"1700000000.25":        time.Unix(1700000000, 250e6),
		"90m":                  now.Add(-90 * time.Minute),
		"2026-05-01":           now.Add(-12 * time.Hour),
		"2026-05-01T10:00:00Z": now,
	} {
		got, err := Parse(text, now)
		if err != nil || !got.Equal(want) {
			t.Errorf("Parse(%q) = %v, %v; want %v", text, got, err, want)
		}
	}

	for _, text := range []string{"soon", "2026-13-01", "1.x"} {
		if got, err := Parse(text, now); err == nil {
			t.Errorf("Parse(%q) = %v; want an error", text, got)
		}
	}
}

func TestUntil(t *testing.T) {
	for name, c := range map[string]struct {
		values  []string
		want    time.Time
		refusal string
	}{
		"no filter":  {},
		"an age":     {values: []string{"1h"}, want: now.Add(-time.Hour)},
		"spaces":     {values: []string{" 1h "}, want: now.Add(-time.Hour)},
		"two values": {values: []string{"1h", "2h"}, refusal: "more than one"},
		"empty":      {values: []string{""}, refusal: "'until='"},
		"no time":    {values: []string{"soon"}, refusal: "'until=soon'"},
	} {
		t.Run(name, func(t *testing.T) {
			f := filters.NewArgs()
			for _, value := range c.values {
				f.Add("until", value)
			}

			got, err := Until(f, now)
			if c.refusal != "" {
				if err == nil || !strings.Contains(err.Error(), c.refusal) {
					t.Errorf("got %v, %v; want an error with %q", got, err, c.refusal)
				}
			} else if err != nil || !got.Equal(c.want) {
				t.Errorf("got %v, %v; want %v", got, err, c.want)
			}
		})
	}
}
