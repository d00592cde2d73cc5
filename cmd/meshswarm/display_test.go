package main

import (
	"bytes"
	"os/exec"
	"testing"
)

func TestDisplays(t *testing.T) {
	var plain bytes.Buffer
	d := newDisplay(&plain, false)
	d.set("a", "1")
	d.set("b", "")
	d.flush()
	d.set("a", "1")
	d.set("a", "2")
	d.set("b", "x  ")
	d.close()
	if want := "a: 1\na: 2\nb: x\n"; plain.String() != want {
		t.Errorf("plain: %q, not %q", plain.String(), want)
	}
	var out bytes.Buffer
	live := &liveDisplay{lines: newLines(), out: &out, size: func() (int, int) { return 9, 3 }}
	live.set("a", "1")
	live.set("b", "long and longer")
	live.set("c", "does not fit")
	live.flush()
	live.flush()
	live.set("a", "2")
	live.close()
	want := "\ra: 1\x1b[K\n\rb: long…\x1b[K\n" + "\x1b[2A\ra: 2\x1b[K\n\rb: long…\x1b[K\n"
	if out.String() != want {
		t.Errorf("live: %q, not %q", out.String(), want)
	}
}

func TestShellWord(t *testing.T) {
	for word, plain := range map[string]bool{
		"unix:///run/user/1000/m.sock": true, "/home/my p%x/bin": false, "it's $HOME": false, "~": false, "": false,
	} {
		out, err := exec.Command("sh", "-c", "printf '<%s>' "+shellWord(word)).Output()
		if string(out) != "<"+word+">" || (shellWord(word) == word) != plain {
			t.Errorf("%q is %s, which a shell reads as %s, %v", word, shellWord(word), out, err)
		}
	}
}
