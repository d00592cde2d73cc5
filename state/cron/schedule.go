package cron

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
	_ "time/tzdata" // a manager's machine may have no zone database

	"github.com/hashicorp/cronexpr"

	"github.com/meshswarm/meshswarm/internal/lazyregexp"
)

// Schedule is one cron line with its options.
type Schedule struct {
	// Queue makes a run wait if the previous one is still in progress; otherwise that run is skipped.
	Queue bool
	// SkipMissed skips the runs that were due while the swarm had no leader; otherwise one run makes up for all.
	SkipMissed bool

	line      *cronexpr.Expression
	zone      *time.Location
	everyHour bool
}

var nicknames = map[string]string{
	"@hourly": "0 * * * *", "@daily": "0 0 * * *", "@midnight": "0 0 * * *", "@weekly": "0 0 * * 0",
	"@monthly": "0 0 1 * *", "@yearly": "0 0 1 1 *", "@annually": "0 0 1 1 *",
}

// Parse reads a cron line that options may follow.
func Parse(text string) (*Schedule, error) {
	s := &Schedule{zone: time.UTC}
	var fields []string
	for word := range strings.FieldsSeq(text) {
		if name, value, ok := strings.Cut(word, "="); !ok {
			fields = append(fields, word)
		} else if err := s.set(name, value); err != nil {
			return nil, err
		}
	}
	if err := s.setLine(fields); err != nil {
		if i := slices.IndexFunc(fields, func(f string) bool { _, err := Zone(f); return err == nil }); i >= 0 {
			err = fmt.Errorf("%s is a time zone: write timezone=%[1]s", fields[i])
		}
		return nil, fmt.Errorf("cron line %q: %w", strings.Join(fields, " "), err)
	}
	return s, nil
}

// Zone returns the time zone with a name of the IANA database.
func Zone(name string) (*time.Location, error) {
	zone, err := time.LoadLocation(name)
	isMachineZone := name == "Local" || name == "localtime" // it may differ between managers
	if err != nil || name == "" || isMachineZone {
		return nil, fmt.Errorf("time zone %q is not known: write a name such as Europe/Berlin or UTC", name)
	}
	return zone, nil
}

func (s *Schedule) set(name, value string) (err error) {
	switch {
	case name == "timezone":
		s.zone, err = Zone(value)
	case name == "concurrency" && (value == "forbid" || value == "queue"):
		s.Queue = value == "queue"
	case name == "missed_fires" && (value == "one" || value == "skip"):
		s.SkipMissed = value == "skip"
	default:
		err = fmt.Errorf("%q is no option of a schedule: there are timezone=ZONE, concurrency=forbid|queue and "+
			"missed_fires=one|skip", name+"="+value)
	}
	return err
}

func (s *Schedule) setLine(fields []string) (err error) {
	if len(fields) == 1 {
		fields = strings.Fields(nicknames[fields[0]])
	}
	if len(fields) == 5 {
		fields = append([]string{"0"}, fields...)
	}
	if len(fields) != 6 || strings.Contains(strings.Join(fields, ""), "@") {
		return errors.New(`write minute, hour, day of month, month and day of week, such as "0 3 * * *", or ` +
			"@hourly, @daily, @weekly, @monthly or @yearly")
	}
	fields = slices.Clone(fields)
	for i := range fields {
		if fields[i], err = checkRanges(strings.ToLower(fields[i]), i == len(fields)-1); err != nil {
			return err
		}
	}
	if s.line, err = cronexpr.Parse(strings.Join(fields, " ") + " *"); err != nil {
		return err
	}
	if s.line.Next(time.Unix(0, 0).UTC()).IsZero() {
		return errors.New("no date matches it")
	}
	s.everyHour = slices.Contains([]string{"*", "*/1", "0-23"}, fields[2])
	return nil
}

var span = lazyregexp.New(`^(\w+)-(\w+)(?:/(\d+))?$`)

// checkRanges refuses a range that goes backwards, which the library would ignore. It adds Sunday to a range of
// weekdays that ends with it, which the library would leave out.
func checkRanges(field string, weekdays bool) (string, error) {
	items := strings.Split(field, ",")
	for i, item := range items {
		m := span.FindStringSubmatch(item)
		if m == nil {
			continue
		}
		first, last, step := valueOf(m[1]), valueOf(m[2]), max(valueOf(m[3]), 1)
		if weekdays && last == 0 && first > 0 {
			last = 7
		}
		switch {
		case first < 0 || last < 0: // the library names the mistake
		case first > last:
			return "", fmt.Errorf("the range %s goes backwards: write two ranges with a comma", item)
		case first == last:
			items[i] = m[1]
		case weekdays && last == 7 && (last-first)%step == 0:
			items[i] += ",0"
		}
	}
	return strings.Join(items, ","), nil
}

// valueOf returns the number of a value, a month or a weekday, or -1.
func valueOf(word string) int {
	if n, err := strconv.Atoi(word); err == nil {
		return n
	}
	name := word[:min(len(word), 3)]
	if i := slices.Index(strings.Fields("- jan feb mar apr may jun jul aug sep oct nov dec"), name); i > 0 {
		return i
	}
	return slices.Index(strings.Fields("sun mon tue wed thu fri sat"), name)
}

// Next returns the schedule's first time after an instant, in UTC, or zero if there is none before the year 2100.
func (s *Schedule) Next(after time.Time) time.Time {
	at := after.In(s.zone)
	from := wallClock(at)
	// After the clock was put back, the times that it shows again have already fired.
	if start, _ := at.ZoneBounds(); !s.everyHour && !start.IsZero() {
		if reached := wallClock(start.Add(-time.Second)); reached.After(from) {
			from = reached
		}
	}
	for { // over the periods in which the zone has one offset
		wall := s.line.Next(from)
		if wall.IsZero() {
			return wall
		}
		_, offset := at.Zone()
		next := wall.Add(-time.Duration(offset) * time.Second)
		_, end := at.ZoneBounds()
		if !end.IsZero() && !end.After(at) { // Go ends a leap year a day early where a rule gives the periods
			end = at.Add(24 * time.Hour)
		}
		switch {
		case next.Before(at): // the clock has jumped over it
			return at.UTC()
		case end.IsZero() || next.Before(end):
			return next
		}
		at = end
		if s.everyHour {
			from = wallClock(at).Add(-time.Second)
		}
	}
}

// wallClock returns what a clock in t's zone shows, as a time in UTC.
func wallClock(t time.Time) time.Time {
	_, offset := t.Zone()
	return t.UTC().Add(time.Duration(offset) * time.Second)
}
