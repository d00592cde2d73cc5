package dashboard

import (
	"strings"
	"testing"
)

func TestOpener(t *testing.T) {
	for _, c := range []struct{ system, variable, want string }{
		{"linux", "", ""}, {"linux", "DISPLAY", "xdg-open"}, {"linux", "WAYLAND_DISPLAY", "xdg-open"},
		{"darwin", "", "open"}, {"darwin", "SSH_CONNECTION", ""},
		{"windows", "", "rundll32 url.dll,FileProtocolHandler"}, {"windows", "SSH_CONNECTION", ""},
	} {
		getenv := func(name string) string { return map[string]string{c.variable: "set"}[name] }
		words, seen := opener(c.system, getenv)
		if got := strings.Join(words, " "); seen != (c.want != "") || (seen && got != c.want) {
			t.Errorf("%s with %q: %q, not %q", c.system, c.variable, got, c.want)
		}
	}
}
