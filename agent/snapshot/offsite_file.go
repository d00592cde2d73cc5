package snapshot

import (
	"encoding/base64"
	"errors"
	"fmt"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/meshswarm/meshswarm/internal/lazyregexp"
	"github.com/meshswarm/meshswarm/internal/textfile"
)

var offSiteSettings = []string{"key", "directory", "endpoint", "bucket", "prefix", "region", "access-key-id",
	"secret-access-key", "session-token", "addressing"}

// ErrKey is the error for a store's file without a valid key. It does not advise making one: the user may be in the
// middle of a restore.
var ErrKey = errors.New("key must be 32 bytes in base64, which is 44 characters: check that it was copied in full, " +
	"because existing backups open only with the key that they were made with")

var (
	exported = lazyregexp.New(`^export\s+`)
	quoted   = lazyregexp.New(`^(?:"([^"]*)"|'([^']*)')\s*(?:#.*)?$`)
	comment  = lazyregexp.New(`\s+#.*`)
	// Paths and passwords may contain " #2", so their comments need a space after the sign, too.
	spacedComment = lazyregexp.New(`\s+#(\s.*|$)`)
)

// parseSettings reads a store's file like an env file. It expands neither variables nor escapes, because credentials
// may contain $ and \. An empty value counts as absent.
func parseSettings(file []byte) (map[string]string, error) {
	text, err := textfile.Decode(file)
	if err != nil {
		return nil, err
	}

	set := map[string]string{}
	for i, line := range strings.Split(string(text), "\n") {
		line = strings.TrimSpace(line)
		if line == "" || line[0] == '#' {
			continue
		}
		name, value, isPair := strings.Cut(exported.ReplaceAllString(line, ""), "=")
		name = strings.TrimSpace(name)
		if !isPair || !slices.Contains(offSiteSettings, name) {
			return nil, fmt.Errorf("line %d is not NAME=VALUE with one of the names %s", i+1,
				strings.Join(offSiteSettings, ", "))
		}
		if set[name] != "" {
			return nil, fmt.Errorf("line %d sets %s again", i+1, name)
		}
		value = settingValue(name, value)
		if value != "" {
			set[name] = value
		}
	}
	return set, nil
}

// settingValue returns what follows the equals sign, without its quotes and comment.
func settingValue(name, text string) string {
	if m := quoted.FindStringSubmatch(strings.TrimSpace(text)); m != nil {
		return m[1] + m[2]
	}
	end := comment
	if name == "directory" || name == "secret-access-key" {
		end = spacedComment
	}
	return strings.TrimSpace(end.ReplaceAllString(text, ""))
}

// takeKey removes the key from the settings, and returns it.
func takeKey(set map[string]string) ([]byte, error) {
	key, err := base64.StdEncoding.DecodeString(set["key"])
	if err != nil || len(key) != keySize {
		return nil, ErrKey
	}
	delete(set, "key")
	return key, nil
}

// openBackend returns the store that settings without a key describe, and its address. It does no IO.
func openBackend(set map[string]string) (_ backend, place string, _ error) {
	switch dir := set["directory"]; {
	case dir == "":
		b, err := newBucket(set)
		if err != nil {
			return nil, "", err
		}
		return b, b.url.JoinPath(b.prefix).String(), nil
	case len(set) > 1:
		return nil, "", errors.New("a store with a directory has no other setting than its key")
	case !path.IsAbs(dir) && !filepath.IsAbs(dir):
		return nil, "", errors.New("directory must be an absolute path")
	default:
		return directory{root: dir, mounted: make(gate, 2*parallel)}, dir, nil
	}
}

// onlyReading returns a backend that changes nothing in the store of b.
func onlyReading(b backend) backend {
	if d, ok := b.(directory); ok {
		d.foreign = true
		b = d
	}
	return readOnly{b}
}
