package spelling

import "testing"

func TestDidYouMean(t *testing.T) {
	for wrong, want := range map[string]string{
		"compres": " (did you mean --compress?)",
		"STICKY":  " (did you mean --sticky?)",
		"time":    " (did you mean --timeout?)",
		"gzip":    "",
		"":        "",
	} {
		if got := DidYouMean("--", wrong, []string{"compress", "sticky", "timeout"}); got != want {
			t.Errorf("%q: got %q, want %q", wrong, got, want)
		}
	}
}

func TestSwappedLetters(t *testing.T) {
	for wrong, want := range map[string]string{
		"nmae": " (did you mean name?)", "wbe": " (did you mean web?)", "ewb": " (did you mean web?)", "bew": "",
	} {
		if got := DidYouMean("", wrong, []string{"name", "web"}); got != want {
			t.Errorf("for %q: %q, want %q", wrong, got, want)
		}
	}
}
