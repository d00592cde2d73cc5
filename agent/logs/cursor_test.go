package logs

import (
	"encoding/json"
	"testing"
	"time"
)

// TestCursor breaks off an answer in which a loud log lags an hour behind a quiet one, and asks again.
func TestCursor(t *testing.T) {
	loud, quiet := &Source{Task: "loud"}, &Source{Task: "quiet"}
	var sent []Line
	for i := range 5 * round {
		l := Line{Time: time.Unix(int64(1000+i/3), 0), Stream: Stdout, Source: loud}
		if i%100 == 0 {
			l.Time, l.Source = l.Time.Add(time.Hour), quiet
		}
		sent = append(sent, l)
	}
	for _, stop := range []int{0, 1, 2, round, round + 1, 3*round + 101} {
		c := NewCursor(Query{}, time.Time{})
		for _, l := range sent[:stop] {
			c.Note(l)
		}
		skip, asked := c.Skipper(), 0
		for i, l := range sent {
			if i < stop && !l.Time.Before(c.Since) {
				asked++
			}
			if skip(l) != (i < stop) {
				t.Fatalf("after %d lines, line %d is lost or repeated", stop, i)
			}
		}
		if asked > 2*round {
			t.Errorf("after %d lines, %d are asked for again", stop, asked)
		}
	}
	withContext := NewCursor(Query{Grep: "a", Before: 1}, time.Time{})
	for _, l := range sent {
		withContext.Note(l)
	}
	if !withContext.Since.IsZero() {
		t.Errorf("a search with context goes on at %v", withContext.Since)
	}
}

// A collector that runs every minute gets far less than a round each time, and must not ask for the whole log forever.
func TestCursorMovesAcrossRuns(t *testing.T) {
	const perRun, runs = round / 4, 12
	c, source := NewCursor(Query{}, time.Time{}), &Source{Task: "a"}
	for run := range runs {
		for i := range perRun {
			c.Note(Line{Time: time.Unix(int64(run*perRun+i), 0), Stream: Stdout, Source: source})
		}
		saved, err := json.Marshal(c)
		if err != nil {
			t.Fatal(err)
		}
		c = new(Cursor)
		if err := json.Unmarshal(saved, c); err != nil {
			t.Fatal(err)
		}
	}
	if oldest := time.Unix(runs*perRun-2*round, 0); c.Since.Before(oldest) {
		t.Errorf("the next run asks for the lines since %v, want %v or later", c.Since, oldest)
	}
}
