package command

import (
	"io"
	"strings"
	"testing"
)

func TestChoose(t *testing.T) {
	for typed, want := range map[string]string{
		"volume\n": "volume", "\nyes\n Directory": "directory", "": "", "yes\n": "",
	} {
		p := &Program{In: strings.NewReader(typed), Err: io.Discard}
		if got, err := p.Choose("Which?", "volume", "directory"); got != want || (err == nil) != (want != "") {
			t.Errorf("%q: got %q and %v, want %q", typed, got, err, want)
		}
	}
}
