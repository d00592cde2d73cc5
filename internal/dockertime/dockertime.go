// Package dockertime reads the times in requests to Docker's Engine API. The command accepts more forms from its users
// (internal/usertime).
package dockertime

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/docker/docker/api/types/filters"
	timetypes "github.com/docker/docker/api/types/time"
)

// Parse reads seconds since 1970 with an optional fraction, a date with an optional time, or a duration before now. A
// date without an offset is in the zone of now. The empty text is the zero time.
func Parse(text string, now time.Time) (time.Time, error) {
	if text == "" {
		return time.Time{}, nil
	}

	stamp, err := timetypes.GetTimestamp(text, now)
	if err != nil {
		return time.Time{}, err
	}
	seconds, nanos, err := timetypes.ParseTimestamps(stamp, 0)
	if err != nil {
		return time.Time{}, err
	}
	return time.Unix(seconds, nanos), nil
}

// Until returns the time of the filter until, or the zero time without that filter. An empty value is an error, because
// a prune would otherwise remove objects of any age.
func Until(f filters.Args, now time.Time) (time.Time, error) {
	values := f.Get("until")
	if len(values) == 0 {
		return time.Time{}, nil
	}
	if len(values) > 1 {
		return time.Time{}, errors.New("more than one until filter specified")
	}

	text := strings.TrimSpace(values[0])
	if text == "" {
		return time.Time{}, errors.New("invalid filter 'until=': give a time or a duration, such as 24h")
	}
	at, err := Parse(text, now)
	if err != nil {
		return time.Time{}, fmt.Errorf("invalid filter 'until=%s': %w", text, err)
	}
	return at, nil
}
