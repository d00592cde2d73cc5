package logview

import (
	"strings"
	"testing"
	"time"
	_ "time/tzdata"
)

// The clocks were put forward in the night before.
func berlinNow(t testing.TB) time.Time {
	zone, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		t.Fatal(err)
	}
	return time.Date(2026, 3, 29, 10, 0, 0, 0, zone)
}

func TestParseTime(t *testing.T) {
	for text, want := range map[string]string{
		"now": "03-29 08:00:00", "today": "03-28 23:00:00", "yesterday": "03-27 23:00:00",
		"yesterday 14:30": "03-28 13:30:00", "9:05": "03-29 07:05:00", "today 09:05:07": "03-29 07:05:07",
		"2h": "03-29 06:00:00", "3d": "03-26 08:00:00", "1d12h": "03-27 20:00:00",
		"2026-03-01": "02-28 23:00:00", "2026-03-01 12:00": "03-01 11:00:00", "2026-03-01T12": "03-01 11:00:00",
		"2026-03-01T12:00:00.5": "03-01 11:00:00.5", "2026-03-01T12:00:00Z": "03-01 12:00:00",
		"2026-03-01 12:00:00-05:00": "03-01 17:00:00", "1772366400.25": "03-01 12:00:00.25", "0": "01-01 00:00:00",
		"tomorrow": "", "yesterday noon": "", "25:00": "", "2026-13-01": "", "3 days": "", "99999999999999": "",
	} {
		at, err := ParseTime(text, berlinNow(t))
		got := at.UTC().Format("01-02 15:04:05.999")
		if err != nil {
			got = ""
		}
		if got != want {
			t.Errorf("%q: got %q, %v; want %q", text, got, err, want)
		}
	}
}

func FuzzParseTime(f *testing.F) {
	for _, text := range []string{"yesterday 14:30", "1d12h", "2026-03-01T12:00:00+01:00", "1772366400.25"} {
		f.Add(text)
	}
	now := berlinNow(f)
	f.Fuzz(func(t *testing.T, text string) {
		if at, err := ParseTime(text, now); err == nil && at.Year() > 9999 {
			t.Errorf("%q is %v, which the route does not take", text, at)
		}
	})
}

func TestQueryRefuses(t *testing.T) {
	for want, f := range map[string]Filter{
		"--since":       {Since: "soon"},
		"--until":       {Until: "soon"},
		"--until today": {Since: "yesterday", Until: "yesterday"},
		"yesterday 23":  {Since: "23:00"},
		"--tail":        {Tail: "-1"},
		"--grep":        {Grep: "a\nb"},
	} {
		if _, err := f.Query(berlinNow(t)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: %v", f, err)
		}
	}
}
