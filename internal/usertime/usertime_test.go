package usertime

import (
	"strings"
	"testing"
	"time"
	_ "time/tzdata"
)

// morningIn returns 10:00 on 29 March 2026. In Europe, the clocks were put forward in the night before.
func morningIn(t testing.TB, name string) time.Time {
	zone, err := time.LoadLocation(name)
	if err != nil {
		t.Fatal(err)
	}
	return time.Date(2026, 3, 29, 10, 0, 0, 0, zone)
}

func TestParse(t *testing.T) {
	now := morningIn(t, "Europe/Berlin")
	for text, want := range map[string]string{ // in UTC
		"now":             "03-29 08:00:00",
		"today":           "03-28 23:00:00",
		"yesterday":       "03-27 23:00:00",
		"yesterday 14:30": "03-28 13:30:00",
		"9:05":            "03-29 07:05:00",
		"today 09:05:07":  "03-29 07:05:07",
		"1:59":            "03-29 00:59:00",
		"3:00":            "03-29 01:00:00",

		"2h":    "03-29 06:00:00",
		"3d":    "03-26 08:00:00",
		"1d12h": "03-27 20:00:00",
		"-10m":  "03-29 08:10:00",

		"2026-03-01":            "02-28 23:00:00",
		"2026-03-01T12":         "03-01 11:00:00",
		"2026-03-01 12:00":      "03-01 11:00:00",
		"2026-03-01T12:00:00.5": "03-01 11:00:00.5",
		"2025-10-26 01:59":      "10-25 23:59:00",
		"2025-10-26 03:00":      "10-26 02:00:00",

		"2026-03-01T12:00:00Z":          "03-01 12:00:00",
		"2026-03-01 12:00:00-05:00":     "03-01 17:00:00",
		"2026-03-01 12:00:05+05:30":     "03-01 06:30:05",
		"2026-03-01 12:00:05.123456+01": "03-01 11:00:05.123456",
		"2026-03-01 12:00:05.123 UTC":   "03-01 12:00:05.123",
		"2026-03-01 12:00 UTC":          "03-01 12:00:00",
		"2025-10-26T02:30:00+01:00":     "10-26 01:30:00",

		"2026-03-01Z":         "03-01 00:00:00",
		"2026-03-01T12+02:00": "03-01 10:00:00",
		"1772366400.25":       "03-01 12:00:00.25",
		"0":                   "01-01 00:00:00",
	} {
		at, err := Parse(text, now)
		if got := at.UTC().Format("01-02 15:04:05.999999"); err != nil || got != want {
			t.Errorf("Parse(%q) = %s, %v; want %s", text, got, err, want)
		}
	}
}

func TestParseRefuses(t *testing.T) {
	const noTime = "is not a time"
	now := morningIn(t, "Europe/Berlin")
	for text, want := range map[string]string{
		"tomorrow":                noTime,
		"yesterday noon":          noTime,
		"yesterday 14":            noTime,
		"25:00":                   noTime,
		"2026-13-01":              noTime,
		"01/02/2026":              noTime,
		"3 days":                  noTime,
		"99999999999999":          noTime,
		"2026-03-01 03:30:05 CST": noTime,
		"0001-01-01T00:00:00Z":    noTime,
		"2025-10-26 02:30":        "write 2025-10-26T02:30:00+02:00 or 2025-10-26T02:30:00+01:00",
		"2:30":                    "write 2026-03-29T02:30:00+01:00 or 2026-03-29T02:30:00+02:00",
	} {
		if at, err := Parse(text, now); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Parse(%q) = %v, %v; want an error with %q", text, at, err, want)
		}
	}
}

// In Lebanon, the clocks skip midnight.
func TestDayWithoutMidnight(t *testing.T) {
	now := morningIn(t, "Asia/Beirut")
	if at, err := Parse("today", now); err != nil || at.Format(toMinute) != "2026-03-29 01:00" {
		t.Errorf(`Parse("today") = %v, %v; want the first moment of the day, 01:00`, at, err)
	}
}

// FuzzParse: an accepted time can be sent in RFC 3339, and means the same when it is read again in that form.
func FuzzParse(f *testing.F) {
	for _, text := range []string{"yesterday 14:30", "1d12h", "2026-03-01 12:00:00+01", "1772366400.25", "2:30"} {
		f.Add(text)
	}
	now := morningIn(f, "Europe/Berlin")
	f.Fuzz(func(t *testing.T, text string) {
		at, err := Parse(text, now)
		if err != nil {
			return
		}
		if at.Year() > 9999 {
			t.Fatalf("Parse(%q) = %v, want a year with four digits", text, at)
		}

		written := at.UTC().Format(time.RFC3339Nano)
		if again, err := Parse(written, now); isPlausible(at.UTC()) && !again.Equal(at) {
			t.Errorf("Parse(%q) = %v, %v; want %v, as for %q", written, again, err, at, text)
		}
	})
}
