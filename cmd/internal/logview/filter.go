// Package logview has what the commands that search logs share: their flags, natural times, and the printing of a
// manager's answer, which goes on through another manager if that one is lost. Each command decides how a line looks.
package logview

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"time"

	timetypes "github.com/docker/docker/api/types/time"
	"github.com/urfave/cli/v2"

	"github.com/meshswarm/meshswarm/agent/logs"
	"github.com/meshswarm/meshswarm/cmd/internal/flags"
)

// Filter holds the flags that choose lines.
type Filter struct {
	Since, Until, Grep string
	// Tail is a number or "all". Its value before Flags is the default.
	Tail               string
	IgnoreCase, Follow bool
}

// The descriptions of --since and --until.
const (
	SinceUsage = `Start at a time ("yesterday", "14:30", "2026-05-01 12:00") or an age ("10m", "2d")`
	UntilUsage = `End at a time ("today", "14:30", "2026-05-01 12:00") or an age ("10m", "2d")`
)

// Flags declares the flags.
func (f *Filter) Flags() []cli.Flag {
	f.Tail = cmp.Or(f.Tail, "all")
	return []cli.Flag{
		flags.Bool(&f.Follow, "follow,f", "Keep printing new lines"),
		flags.String(&f.Grep, "grep", "Print only the lines that contain this text"),
		flags.Bool(&f.IgnoreCase, "ignore-case,i", "Let --grep match upper and lower case"),
		flags.String(&f.Since, "since", SinceUsage),
		flags.String(&f.Tail, "tail,n", "Number of lines to print from the end of the log"),
		flags.String(&f.Until, "until", UntilUsage),
	}
}

// Query returns the query of the flags, with times relative to now and in its time zone.
func (f *Filter) Query(now time.Time) (q logs.Query, err error) {
	q = logs.Query{Grep: f.Grep, IgnoreCase: f.IgnoreCase, Follow: f.Follow}
	if q.Since, err = ParseTime(f.Since, now); err != nil {
		return q, fmt.Errorf("invalid value for --since: %w", err)
	}
	if q.Until, err = ParseTime(f.Until, now); err != nil {
		return q, fmt.Errorf("invalid value for --until: %w", err)
	}
	// In the morning, "23:00" means last night to a user. With --follow, the command waits for that time.
	if _, isTimeOfDay := parseTimeOfDay(f.Since, now); isTimeOfDay && q.Since.After(now) && !f.Follow {
		return q, fmt.Errorf(`--since %s is later today: for the day before, write --since "yesterday %s"`, f.Since,
			strings.TrimPrefix(f.Since, "today "))
	}
	if _, isDay := daysBack[f.Until]; isDay && !q.Until.After(q.Since) {
		return q, fmt.Errorf("--until %s is the midnight at which that day begins, which is not after --since: for "+
			"all of yesterday, write --since yesterday --until today", f.Until)
	}
	if len(f.Grep) > logs.MaxGrep || strings.Contains(f.Grep, "\n") {
		return q, fmt.Errorf("invalid value for --grep: write one line of at most %d bytes", logs.MaxGrep)
	}
	if f.Tail == "" || f.Tail == "all" {
		return q, nil
	}
	n, err := strconv.Atoi(f.Tail)
	if err != nil || n < 0 {
		return q, fmt.Errorf(`invalid value for --tail: write a number of lines or "all", not %q`, f.Tail)
	}
	q.Tail = &n
	return q, nil
}

var daysBack = map[string]int{"today": 0, "yesterday": 1}

// ParseTime reads a time as users write it, and all that Docker accepts. A time without a zone is in that of now, and
// a day alone means its beginning. The empty text is the zero time.
func ParseTime(text string, now time.Time) (time.Time, error) {
	switch text {
	case "":
		return time.Time{}, nil
	case "now":
		return now, nil
	}
	if at, ok := parseTimeOfDay(text, now); ok {
		return at, nil
	}
	// Docker would use the zone's present offset, which is wrong across a change of daylight saving time.
	for _, layout := range []string{time.DateOnly, "2006-01-02 15", "2006-01-02 15:04", time.DateTime} {
		if at, err := time.ParseInLocation(layout, strings.Replace(text, "T", " ", 1), now.Location()); err == nil {
			return at, nil
		}
	}
	if age, err := ParseAge(text); err == nil && text != "0" { // to Docker, that is 1970
		return now.Add(-age), nil
	}
	stamp, err := timetypes.GetTimestamp(strings.Replace(text, " ", "T", 1), now)
	if err == nil {
		seconds, nanos, err := timetypes.ParseTimestamps(stamp, 0)
		if at := time.Unix(seconds, nanos); err == nil && at.Year() > 1 && at.Year() < 9999 {
			return at, nil
		}
	}
	return time.Time{}, fmt.Errorf(`%q is not a time: write yesterday, today, 14:30, %q, or an age such as 10m or 2d`,
		text, now.Format("2006-01-02 15:04"))
}

// parseTimeOfDay reads "yesterday", "14:30" and "yesterday 14:30".
func parseTimeOfDay(text string, now time.Time) (time.Time, bool) {
	day, clock, _ := strings.Cut(text, " ")
	back, named := daysBack[day]
	if !named {
		clock = text
	}
	for _, layout := range []string{"15:04", time.TimeOnly} {
		if t, err := time.Parse(layout, cmp.Or(clock, "00:00")); err == nil {
			y, m, d := now.Date()
			return time.Date(y, m, d-back, t.Hour(), t.Minute(), t.Second(), t.Nanosecond(), now.Location()), true
		}
	}
	return time.Time{}, false
}

// ParseAge reads a duration that may begin with days, such as "2d" or "1d12h".
func ParseAge(text string) (time.Duration, error) {
	number, rest, hasDays := strings.Cut(text, "d")
	if days, err := strconv.ParseUint(number, 10, 16); hasDays && err == nil {
		text = fmt.Sprintf("%dh%s", 24*days, rest)
	}
	return time.ParseDuration(text)
}
