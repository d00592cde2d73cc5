package projectfiles

import "testing"

func TestHasOnlySeedAndCaches(t *testing.T) {
	sent, file, dir := Files{"app.py": {Kind: File}}, Entry{Kind: File}, Entry{Kind: Directory}

	for name, c := range map[string]struct {
		Contents
		want bool
	}{
		"bytecode":         {Contents{Sent: sent, Changed: Files{"__pycache__": dir, "__pycache__/a.pyc": file}}, true},
		"a log":            {Contents{Sent: sent, Changed: Files{"debug.log": file}}, true},
		"an upload":        {Contents{Sent: sent, Changed: Files{"debug.log": file, "media/a.png": file}}, false},
		"a removed file":   {Contents{Sent: sent, Changed: Files{"app.py": {}}}, false},
		"a partial search": {Contents{Sent: sent, Changed: Files{Top: {}}}, false},
		"no seed":          {Contents{Changed: Files{"debug.log": file}}, false},
	} {
		if got := c.HasOnlySeedAndCaches(); got != c.want {
			t.Errorf("with %s, got %t, want %t", name, got, c.want)
		}
	}
}
