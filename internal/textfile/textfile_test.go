package textfile

import (
	"bytes"
	"errors"
	"testing"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
)

func TestDecode(t *testing.T) {
	for name, c := range map[string]struct {
		content, want string
		err           error
		hasMark       bool
		isUTF16       bool
	}{
		"empty":                {},
		"one byte":             {content: "a", want: "a"},
		"UTF-8":                {content: "ü\r\n\ufffd", want: "ü\r\n\ufffd"},
		"only a mark":          {content: mark, hasMark: true},
		"UTF-8 with a mark":    {content: mark + "ü" + mark, want: "ü" + mark, hasMark: true},
		"Latin-1":              {content: "Gr\xfc\xdfe", want: "Gr\xfc\xdfe"},
		"Latin-1 after a mark": {content: mark + "Gr\xfc\xdfe", want: "Gr\xfc\xdfe", hasMark: true},
		"a later zero byte":    {content: "abc\x00", want: "abc\x00"},
		"little-endian":        {content: "\xff\xfe\xfc\x00=\xd8\x00\xde", want: "ü😀", hasMark: true, isUTF16: true},
		"big-endian":           {content: "\xfe\xff\x00a\x00\xfc", want: "aü", hasMark: true, isUTF16: true},

		"little-endian without a mark": {content: "a\x00b\x00", err: errUnmarked},
		"big-endian without a mark":    {content: "\x00a\x00b", err: errUnmarked},
		"UTF-32":                       {content: "\xff\xfe\x00\x00a\x00\x00\x00", err: errUnmarked, hasMark: true},
		"half a character":             {content: "\xff\xfea\x00\n", err: errDamaged, hasMark: true},
		"half a surrogate pair":        {content: "\xff\xfe=\xd8a\x00", err: errDamaged, hasMark: true},
	} {
		t.Run(name, func(t *testing.T) {
			got, err := Decode([]byte(c.content))
			if !errors.Is(err, c.err) || (err == nil && string(got) != c.want) {
				t.Errorf("Decode(%q) = %q, %v; want %q, %v", c.content, got, err, c.want, c.err)
			}
			if got := HasMark([]byte(c.content)); got != c.hasMark {
				t.Errorf("HasMark(%q) = %t, want %t", c.content, got, c.hasMark)
			}

			want := c.err
			if c.isUTF16 {
				want = errUTF16
			}
			if err := CheckUTF8([]byte(c.content)); !errors.Is(err, want) {
				t.Errorf("CheckUTF8(%q) = %v, want %v", c.content, err, want)
			}
		})
	}
}

func TestDecodeJoined(t *testing.T) {
	for _, content := range []string{
		"a\n" + mark + "b",
		mark + "a\n" + mark + "b",
		"\xff\xfea\x00\n\x00\xff\xfeb\x00",
	} {
		if got, err := DecodeJoined([]byte(content)); err != nil || string(got) != "a\nb" {
			t.Errorf("DecodeJoined(%q) = %q, %v; want both lines without marks", content, got, err)
		}
	}
}

// FuzzDecode: a file without a mark is never changed, and one with a mark gives the text that was saved.
func FuzzDecode(f *testing.F) {
	for _, text := range []string{"A=1\r\n", "Gr\xfc\xdfe", "ü😀", "\xff\xfea"} {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		if got, _ := Decode(text); !HasMark(text) && !bytes.Equal(got, text) {
			t.Errorf("Decode(%q) = %q, want it unchanged", text, got)
		}
		if bytes.ContainsRune(text, utf8.RuneError) || bytes.IndexByte(text, 0) >= 0 {
			return
		}

		for _, order := range []unicode.Endianness{unicode.LittleEndian, unicode.BigEndian} {
			saved, _ := unicode.UTF16(order, unicode.UseBOM).NewEncoder().Bytes(text)
			if got, err := Decode(saved); err != nil || !bytes.Equal(got, text) {
				t.Errorf("Decode(%q) = %q, %v; want %q", saved, got, err, text)
			}
		}
	})
}
