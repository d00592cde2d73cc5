package keyfile

import (
	"bytes"
	"encoding/base64"
	"strings"

	"github.com/meshswarm/meshswarm/internal/lazyregexp"
	"github.com/meshswarm/meshswarm/internal/textfile"
	"github.com/meshswarm/meshswarm/secrets"
)

// maxOutput is the size, in bytes, up to which a text with a token is taken for the saved output of a command.
const maxOutput = 1 << 10

// form is a key that can be found within a text.
type form struct {
	kind Kind
	// start is how it begins, and pattern matches it from there.
	start   string
	pattern *lazyregexp.Regexp
	isValid func(match string) bool
	// hasExamples is set if Docker's manuals show valid keys of this form, which a project may quote.
	hasExamples bool
}

var forms = []form{
	{
		kind: JoinToken, start: "SWMTKN-1-", pattern: lazyregexp.New(`^[\w-]+`), hasExamples: true,
		isValid: func(match string) bool {
			_, err := secrets.ParseToken(match)
			return err == nil
		},
	},
	{
		kind: UnlockKey, start: "SWMKEY-1-", pattern: lazyregexp.New(`^[\w+/-]+`), hasExamples: true,
		isValid: func(match string) bool {
			_, err := secrets.ParseUnlockKey(match)
			return err == nil
		},
	},
	{
		kind: Passphrase, start: passphraseStart, pattern: lazyregexp.New(`^[\w+/-]+=?`),
		isValid: func(match string) bool { return isRandomKey(strings.TrimPrefix(match, passphraseStart)) },
	},
	{
		// CI systems store an access file in base64.
		kind: Access, start: "bWV0YS5qc29uAAAA", pattern: lazyregexp.New(`^[A-Za-z0-9+/\s]+=*`),
		isValid: func(match string) bool {
			encoded := strings.Join(strings.Fields(match), "")
			content, _ := base64.StdEncoding.DecodeString(encoded) // the match may go on after the file's end
			return isAccessFile(content)
		},
	},
}

// assignment matches what precedes a value in an env file, in YAML, JSON or a file of variables.
var assignment = lazyregexp.New(`^\s*(?:export |- )?["']?([\w.-]+)["']?\s*[=:]\s*["']?$`)

// inText returns the first key in a text.
func inText(text string) Key {
	for _, f := range forms {
		if key := f.find(text); key.Found() {
			return key
		}
	}
	return Key{}
}

func (f form) find(text string) Key {
	for at := 0; ; {
		i := strings.Index(text[at:], f.start)
		if i < 0 {
			return Key{}
		}

		at += i
		match := f.pattern.FindString(text[at:])
		start := at
		at += len(match)
		if !f.isValid(match) {
			continue
		}

		before := text[strings.LastIndexByte(text[:start], '\n')+1 : start]
		assigned := assignment.FindStringSubmatch(before)
		isSetting := assigned != nil && assigned[1] != "example"
		switch {
		case strings.TrimSpace(match) == text, len(text) <= maxOutput && assigned == nil:
			return Key{Kind: f.kind}
		case isSetting, strings.Contains(before, "meshswarm"), !f.hasExamples:
			return Key{Kind: f.kind, Embedded: true}
		}
	}
}

// decode returns a file's text without the white space around it. A file that is damaged, or no text, may hold a key
// all the same.
func decode(content []byte) string {
	text, _ := textfile.Decode(content)
	return string(bytes.TrimSpace(text))
}
