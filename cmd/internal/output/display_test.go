package output

import (
	"bytes"
	"os/exec"
	"testing"
)

func TestDisplays(t *testing.T) {
	var plain bytes.Buffer
	d := NewDisplay(&plain, false)
	d.Set("a", "1")
	d.Set("b", "")
	d.Flush()
	d.Set("a", "1")
	d.Set("a", "2")
	d.Set("b", "x  ")
	d.Close()
	if want := "a: 1\na: 2\nb: x\n"; plain.String() != want {
		t.Errorf("plain: %q, not %q", plain.String(), want)
	}
	var out bytes.Buffer
	live := &LiveDisplay{lines: newLines(), out: &out, size: func() (int, int) { return 9, 3 }}
	live.Set("a", "1")
	live.Set("b", "long and longer")
	live.Set("c", "does not fit")
	live.Flush()
	live.Flush()
	live.Set("a", "2")
	live.Close()
	want := "\ra: 1\x1b[K\n\rb: long…\x1b[K\n" + "\x1b[2A\ra: 2\x1b[K\n\rb: long…\x1b[K\n"
	if out.String() != want {
		t.Errorf("live: %q, not %q", out.String(), want)
	}
}

func TestShellWord(t *testing.T) {
	for word, plain := range map[string]bool{
		"unix:///run/user/1000/m.sock": true, "/home/my p%x/bin": false, "it's $HOME": false, "~": false, "": false,
	} {
		out, err := exec.Command("sh", "-c", "printf '<%s>' "+ShellWord(word)).Output()
		if string(out) != "<"+word+">" || (ShellWord(word) == word) != plain {
			t.Errorf("%q is %s, which a shell reads as %s, %v", word, ShellWord(word), out, err)
		}
	}
}

func TestFooter(t *testing.T) {
	var out bytes.Buffer
	live := &LiveDisplay{lines: newLines(), out: &out, size: func() (int, int) { return 9, 3 }}
	live.Set("a", "1")
	if live.SetFooter("far too long\n") {
		t.Error("SetFooter accepts a line that it would have to cut")
	}

	live.SetFooter("at url\n")
	live.Flush()
	live.Set("a", "2")
	live.Close()

	want := "\ra: 1\x1b[K\n\rat url\x1b[K\n" + "\x1b[2A\ra: 2\x1b[K\n\rat url\x1b[K\n"
	if out.String() != want {
		t.Errorf("the display has written %q, want %q", out.String(), want)
	}
}
