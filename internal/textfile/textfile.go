// Package textfile decodes the text files that users write, such as env files, certificates and credentials. Editors
// and shells on Windows begin them with a byte order mark, and often save them in UTF-16.
//
// It is only for files that this program interprets. What is passed on, such as a secret for a container, and what a
// key is derived from, such as a passphrase, keeps its bytes.
package textfile

import (
	"bytes"
	"errors"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// mark is the byte order mark in UTF-8.
const mark = "\ufeff"

// These errors repeat nothing of a file, which may be secret.
var (
	errUnmarked = errors.New("it is in UTF-16 without a byte order mark, or in another encoding with zero bytes: " +
		"save it as UTF-8")
	errDamaged = errors.New("it begins as UTF-16, but has invalid characters: save it as UTF-8")
	errUTF16   = errors.New("it is in UTF-16: save it as UTF-8")
)

// Decode returns a file's text without the byte order mark at its start, and converts UTF-16 to UTF-8. All other bytes
// stay as they are, including line endings and bytes that are not valid UTF-8. With an error, it still returns as much
// as it could decode.
func Decode(content []byte) ([]byte, error) {
	text, _, err := transform.Bytes(unicode.BOMOverride(transform.Nop), content)
	if err != nil {
		return text, err
	}

	// In UTF-16, one of the two bytes of an ASCII character is zero.
	if bytes.IndexByte(text[:min(2, len(text))], 0) >= 0 {
		return text, errUnmarked
	}
	if isConverted(content, text) && bytes.ContainsRune(text, utf8.RuneError) {
		return text, errDamaged
	}
	return text, nil
}

// DecodeJoined is Decode for files that users concatenate, such as those in PEM. It also removes the marks of the
// later parts, which would hide a block or become part of a name.
func DecodeJoined(content []byte) ([]byte, error) {
	text, err := Decode(content)
	return bytes.ReplaceAll(text, []byte(mark), nil), err
}

// CheckUTF8 refuses UTF-16. It is for files that also go to another program, which reads only UTF-8, with or without a
// byte order mark.
func CheckUTF8(content []byte) error {
	text, err := Decode(content)
	if err == nil && isConverted(content, text) {
		return errUTF16
	}
	return err
}

// HasMark reports whether a file begins with a byte order mark.
func HasMark(content []byte) bool {
	start := content[:min(len(mark), len(content))]
	text, _ := Decode(start)
	return !bytes.Equal(text, start)
}

// isConverted reports whether Decode has done more than to remove the mark of UTF-8.
func isConverted(content, text []byte) bool {
	return !bytes.Equal(bytes.TrimPrefix(content, []byte(mark)), text)
}
