package compose

import (
	"bytes"
	"fmt"
	"unicode/utf8"

	"github.com/meshswarm/meshswarm/internal/textfile"
)

// decoded returns the text of a file in UTF-8, with "\n" at the end of lines. Other encodings than those that package
// textfile reads cannot be detected, so text in them is an error with the line.
func decoded(path string, content []byte) ([]byte, error) {
	text, err := textfile.Decode(content)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", displayPath(path), err)
	}
	text = bytes.ReplaceAll(text, []byte("\r\n"), []byte("\n"))
	text = bytes.ReplaceAll(text, []byte("\r"), []byte("\n"))

	n := 0
	for line := range bytes.Lines(text) {
		n++
		switch {
		case !utf8.Valid(line):
			return nil, fmt.Errorf("%s:%d: a character is not in UTF-8: save the file as UTF-8",
				displayPath(path), n)
		case bytes.IndexByte(line, 0) >= 0:
			return nil, fmt.Errorf("%s:%d: this is not text: it contains a zero byte", displayPath(path), n)
		}
	}
	return text, nil
}
