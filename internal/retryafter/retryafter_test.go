package retryafter

import (
	"net/http"
	"testing"
	"time"
)

var now = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

var pauses = map[string]time.Duration{
	"":     0,
	"soon": 0,
	"-1":   0,
	"NaN":  0,
	"30":   30 * time.Second,
	"0.5":  time.Second / 2,
	"1e99": longest,

	"Thu, 01 Jan 2026 00:02:00 GMT": 2 * time.Minute,
	"Wed, 31 Dec 2025 00:00:00 GMT": 0,
	"Fri, 31 Dec 9999 00:00:00 GMT": longest,
}

func TestPause(t *testing.T) {
	for value, want := range pauses {
		if got := Pause(http.Header{"Retry-After": {value}}, now); got != want {
			t.Errorf("Pause(%q) = %v, want %v", value, got, want)
		}
	}
}

func FuzzPause(f *testing.F) {
	for value := range pauses {
		f.Add(value)
	}
	f.Fuzz(func(t *testing.T, value string) {
		if got := Pause(http.Header{"Retry-After": {value}}, now); got < 0 || got > longest {
			t.Errorf("Pause(%q) = %v, want 0 to %v", value, got, longest)
		}
	})
}
