package output

import (
	"encoding/json"
	"testing"
)

func TestEscapeControls(t *testing.T) {
	for text, want := range map[string]string{
		"größer → \ufffd\t1\r\n2\n":     "größer → \ufffd\t1\r\n2\n",
		"\x1b[1;31mred\x1b[m":           "\x1b[1;31mred\x1b[m",
		"\x1b]0;title\a\x1b[2J\x1b[3":   `\x1b]0;title\x07\x1b[2J\x1b[3`,
		"a\rb\bc\x7f":                   `a\x0db\x08c\u007f`,
		"\u009b2J \x9b2J \u202eabc\xc2": `\u009b2J \x9b2J \u202eabc\xc2`,
	} {
		if got := EscapeControls(text, ColourCodes); got != want {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
	want, got := "\x1b\x7f\u009b\\\u202e\n", ""
	text, _ := json.Marshal(want)
	if err := json.Unmarshal([]byte(EscapeControls(string(text), LayoutCodes)), &got); err != nil || got != want {
		t.Errorf("JSON has changed its meaning: %q, %v", got, err)
	}
}
