// Package retryafter reads HTTP's Retry-After header (RFC 9110, section 10.2.3).
package retryafter

import (
	"net/http"
	"strconv"
	"time"
)

// longest keeps a pause, and any time that it is added to, from overflowing.
const longest = 365 * 24 * time.Hour

// Pause returns how long a response asks the client to wait: at most a year, and 0 if the header is missing, malformed
// or in the past. The header holds a date or seconds, which may have a fraction, as Discord's do.
func Pause(h http.Header, now time.Time) time.Duration {
	value := h.Get("Retry-After")
	if at, err := http.ParseTime(value); err == nil {
		return min(max(at.Sub(now), 0), longest)
	}

	seconds, _ := strconv.ParseFloat(value, 64)
	if seconds > 0 { // false for NaN, too
		return time.Duration(min(seconds, longest.Seconds()) * float64(time.Second))
	}
	return 0
}
