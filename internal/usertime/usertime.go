// Package usertime reads the times and ages that users give to flags such as --since and --time. It accepts a fixed set
// of forms, and refuses a text that could mean two times.
package usertime

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/meshswarm/meshswarm/internal/dockertime"
)

const (
	toHour   = "2006-01-02 15"
	toMinute = "2006-01-02 15:04"
)

var daysBack = map[string]int{"today": 0, "yesterday": 1}

// Parse reads a time as users write it, as PostgreSQL prints it, or in any form that Docker accepts. A time without a
// zone is in that of now, and a day alone means its beginning. An age counts back from now. The empty text is the zero
// time.
func Parse(text string, now time.Time) (time.Time, error) {
	switch text {
	case "":
		return time.Time{}, nil
	case "now":
		return now, nil
	}
	if age, err := ParseAge(text); err == nil && text != "0" { // to Docker, that is 1970
		return now.Add(-age), nil
	}

	full := withDate(text, now)
	if at, err := time.ParseInLocation(time.DateOnly, full, now.Location()); err == nil {
		return at, nil
	}
	// Docker would use the zone's present offset, which is wrong across a change of daylight saving time.
	if clock, ok := parseAny(full, toHour, toMinute, time.DateTime); ok {
		return inZone(clock, now.Location())
	}
	// Other abbreviations than UTC are ambiguous.
	for _, zone := range []string{"Z07:00", "Z07", " UTC"} {
		if at, ok := parseAny(full, toMinute+zone, time.DateTime+zone); ok && isPlausible(at) {
			return at, nil
		}
	}
	if at, ok := parseDockers(text, now); ok {
		return at, nil
	}
	return time.Time{}, fmt.Errorf(`%q is not a time: write yesterday, today, 14:30, %q, or an age such as 10m or 2d`,
		text, now.Format(toMinute))
}

// ParseAge reads a duration that may begin with days, such as "2d" or "1d12h".
func ParseAge(text string) (time.Duration, error) {
	number, rest, hasDays := strings.Cut(text, "d")
	if days, err := strconv.ParseUint(number, 10, 16); hasDays && err == nil {
		text = fmt.Sprintf("%dh%s", 24*days, rest)
	}
	return time.ParseDuration(text)
}

// IsDay reports whether a text is "today" or "yesterday".
func IsDay(text string) bool {
	_, ok := daysBack[text]
	return ok
}

// IsTimeOfDay reports whether a text is a time without a date, such as "14:30" or "yesterday 14:30".
func IsTimeOfDay(text string) bool {
	if day, clock, _ := strings.Cut(text, " "); IsDay(day) {
		text = clock
	}
	_, ok := parseAny(text, "15:04", time.TimeOnly)
	return ok
}

// withDate gives "yesterday", "14:30" and "yesterday 14:30" their date. In other texts, it replaces the "T" after the
// date with a space.
func withDate(text string, now time.Time) string {
	day, clock, _ := strings.Cut(text, " ")
	year, month, today := now.Date()
	date := time.Date(year, month, today-daysBack[day], 0, 0, 0, 0, time.UTC).Format(time.DateOnly)

	switch {
	case IsDay(day) && clock == "":
		return date
	case IsDay(day) && IsTimeOfDay(text):
		return date + " " + clock
	case IsTimeOfDay(text):
		return date + " " + text
	case strings.IndexByte(text, 'T') == len(time.DateOnly):
		return strings.Replace(text, "T", " ", 1)
	}
	return text
}

// parseAny reads a text in the first layout that fits. A time without a zone is in UTC.
func parseAny(text string, layouts ...string) (time.Time, bool) {
	for _, layout := range layouts {
		if at, err := time.Parse(layout, text); err == nil {
			return at, true
		}
	}
	return time.Time{}, false
}

// inZone returns the time at which the clocks of a zone show what clock shows in UTC. It fails if they do so twice or
// never, because they are changed at that time.
func inZone(clock time.Time, zone *time.Location) (time.Time, error) {
	// shownWith returns the time under the offset that the zone has nearby, and whether it has that offset then.
	shownWith := func(nearby time.Time) (time.Time, bool) {
		_, offset := nearby.In(zone).Zone()
		at := clock.Add(-time.Duration(offset) * time.Second).In(time.FixedZone("", offset))
		_, actual := at.In(zone).Zone()
		return at, actual == offset
	}
	before, isBefore := shownWith(clock.AddDate(0, 0, -1))
	after, isAfter := shownWith(clock.AddDate(0, 0, 1))

	switch {
	case before.Equal(after), isBefore && !isAfter:
		return before.In(zone), nil
	case isAfter && !isBefore:
		return after.In(zone), nil
	}
	return time.Time{}, fmt.Errorf("%s is ambiguous, because the clocks are changed then: write %s or %s",
		clock.Format(time.DateTime), before.Format(time.RFC3339Nano), after.Format(time.RFC3339Nano))
}

// parseDockers reads the remaining forms of Docker's client: seconds since 1970, and a day or an hour with an offset.
func parseDockers(text string, now time.Time) (time.Time, bool) {
	at, err := dockertime.Parse(strings.Replace(text, " ", "T", 1), now)
	return at, err == nil && isPlausible(at)
}

// isPlausible reports whether a time can be written in RFC 3339 in any zone, and cannot be taken for the zero time.
func isPlausible(at time.Time) bool { return at.Year() > 1 && at.Year() < 9999 }
