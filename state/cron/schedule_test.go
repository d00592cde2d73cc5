package cron

import (
	"strings"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/state"
)

func TestLines(t *testing.T) {
	from := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC) // a Tuesday
	for line, want := range map[string]string{
		"0 3 * * *":                        "Tue 01-01 03:00:00, Wed 01-02 03:00:00, Thu 01-03 03:00:00",
		"@weekly":                          "Sun 01-06 00:00:00, Sun 01-13 00:00:00, Sun 01-20 00:00:00",
		"*/20 * * * * *":                   "Tue 01-01 00:00:20, Tue 01-01 00:00:40, Tue 01-01 00:01:00",
		"0 0 * * 5-7":                      "Fri 01-04 00:00:00, Sat 01-05 00:00:00, Sun 01-06 00:00:00",
		"0 0 * * SAT-SUN":                  "Sat 01-05 00:00:00, Sun 01-06 00:00:00, Sat 01-12 00:00:00",
		"0 0 * * 0-0":                      "Sun 01-06 00:00:00, Sun 01-13 00:00:00, Sun 01-20 00:00:00",
		"0 0 2 * fri":                      "Wed 01-02 00:00:00, Fri 01-04 00:00:00, Fri 01-11 00:00:00",
		"0 0 L * *":                        "Thu 01-31 00:00:00, Thu 02-28 00:00:00, Sun 03-31 00:00:00",
		"0 0 29 feb *":                     "Sun 02-29 00:00:00, Fri 02-29 00:00:00, Wed 02-29 00:00:00",
		"0 3 1 7 * timezone=Europe/Berlin": "Mon 07-01 01:00:00, Tue 07-01 01:00:00, Thu 07-01 01:00:00",
	} {
		s, err := Parse(line)
		if err != nil {
			t.Errorf("%s: %v", line, err)
			continue
		}
		var got []string
		for at := s.Next(from); len(got) < 3; at = s.Next(at) {
			got = append(got, at.Format("Mon 01-02 15:04:05"))
		}
		if text := strings.Join(got, ", "); text != want {
			t.Errorf("%s: %s, want %s", line, text, want)
		}
	}
}

func TestWrongLines(t *testing.T) {
	for line, want := range map[string]string{
		"":                          "write minute, hour",
		"0 3 * *":                   "write minute, hour",
		"0 0 3 * * * 2031":          "write minute, hour",
		"@reboot":                   "write minute, hour",
		"61 * * * *":                "minute field",
		"0 22-2 * * *":              "22-2 goes backwards",
		"0 0 * nov-feb *":           "nov-feb goes backwards",
		"0 0 30 2 *":                "no date matches",
		"*/0 * * * *":               "invalid interval",
		"@daily timezone=Mars/Base": `time zone "Mars/Base" is not known`,
		"@daily timezone=Local":     "is not known",
		"@daily timezone=":          "is not known",
		"@daily concurrency=allow":  "is no option",
		"0 3 * * * Europe/Berlin":   "write timezone=Europe/Berlin",
		"@daily;":                   "write minute, hour",
	} {
		_, err := JobOf(map[string]string{state.LabelSchedule: line})
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", line, err, want)
		}
	}
}

// TestYears compares Next with a clock that is read every 15 minutes, in a year of the zone database's table and in a
// leap year after it.
//
//test:tags unraced
func TestYears(t *testing.T) {
	for _, name := range []string{"Europe/Berlin", "America/New_York", "Australia/Lord_Howe", "America/Santiago",
		"Africa/Casablanca", "Antarctica/Troll"} {
		zone, err := Zone(name)
		if err != nil {
			t.Fatal(err)
		}
		for line, matches := range map[string]func(wall time.Time) bool{
			"15,45 * * * *": func(w time.Time) bool { return w.Minute()%30 == 15 },
			"15,45 1,2 * * *": func(w time.Time) bool {
				return w.Minute()%30 == 15 && (w.Hour() == 1 || w.Hour() == 2)
			},
			"0,30 0,23 * * 6,0": func(w time.Time) bool {
				return w.Minute()%30 == 0 && w.Hour()%23 == 0 && w.Weekday()%6 == 0
			},
		} {
			s, err := Parse(line + " timezone=" + name)
			if err != nil {
				t.Fatal(err)
			}
			compareYear(t, s, zone, 2027, matches)
			compareYear(t, s, zone, 2040, matches)
		}
	}
}

func compareYear(t *testing.T, s *Schedule, zone *time.Location, year int, matches func(time.Time) bool) {
	const step = 15 * time.Minute
	at := time.Date(year, 1, 2, 0, 0, 0, 0, time.UTC)
	reached, next := wallClock(at.In(zone)), s.Next(at)
	for end := at.AddDate(1, 0, 0); at.Before(end); {
		at = at.Add(step)
		wall := wallClock(at.In(zone))
		fires := s.everyHour && matches(wall)
		for !s.everyHour && reached.Before(wall) {
			reached = reached.Add(step)
			fires = fires || matches(reached)
		}
		if fires != next.Equal(at) {
			t.Fatalf("%s at %s: fires %t, but the next time is %s", zone, at.In(zone), fires, next.In(zone))
		}
		if fires || at.Hour()%6 == 1 { // also from instants between its times
			next = s.Next(at)
		}
	}
}

func FuzzParse(f *testing.F) {
	for _, line := range []string{"0 3 * * *", "@daily timezone=Australia/Lord_Howe", "1-5/2 * 1,2 LW jan-mar 5#2"} {
		f.Add(line, uint32(2e9))
	}
	f.Fuzz(func(t *testing.T, line string, seconds uint32) {
		s, err := Parse(line)
		if err != nil {
			return
		}
		at := time.Unix(int64(seconds), 5)
		if next := s.Next(at); !next.IsZero() && !next.After(at) {
			t.Errorf("%s follows %s", next, at)
		}
	})
}
