package shim

import "testing"

// A second shim for the same start would run the container's program again.
func TestOneShimForEachStart(t *testing.T) {
	dir := shortDir(t)
	first, err := claim(dir)
	if err != nil {
		t.Fatal(err)
	}
	if CancelStart(dir) {
		t.Error("a start is cancelled while its shim runs")
	}
	_ = first.Close()
	if CancelStart(dir) {
		t.Error("a start is cancelled after its shim has ended without an exit file")
	}
	if second, err := claim(dir); err == nil {
		_ = second.Close()
		t.Error("a second shim serves the start")
	}
}

func TestCancelStart(t *testing.T) {
	dir := shortDir(t)
	release, err := Hold(dir)
	if err != nil {
		t.Fatal(err)
	}
	if CancelStart(dir) {
		t.Error("a start is cancelled although a shim has taken its lock")
	}
	release()
	for attempt := range 2 {
		if !CancelStart(dir) {
			t.Errorf("attempt %d: a start without a shim is not cancelled", attempt)
		}
	}
	if late, err := claim(dir); err == nil {
		_ = late.Close()
		t.Error("a late shim serves the cancelled start")
	}
	if err := Clean(dir); err != nil {
		t.Fatal(err)
	}
	next, err := claim(dir)
	if err != nil {
		t.Fatalf("the next start: %v", err)
	}
	_ = next.Close()
}
