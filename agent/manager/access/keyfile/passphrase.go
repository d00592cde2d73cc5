package keyfile

import (
	"encoding/base64"
	"encoding/json"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/docker/cli/cli/config"
	"github.com/moby/sys/atomicwriter"
)

// Any text can be a passphrase, and a hash to recognize it by would let its reader test guesses. So the manual creates
// keys with a prefix. For other passphrases, the command remembers where their files are, and compares with those.

// passphraseStart precedes 32 random bytes in base64, in the keys that the manual creates.
const passphraseStart = "meshswarm-backup-"

// manualsName is the name of the file in which the manual of 0.6 creates such a key without the prefix. Under any other
// name, that looks like an application's own key.
const manualsName = "backup.key"

func (f Finder) isPassphrase(name, text string) bool {
	hasManualsName := strings.HasPrefix(filepath.Base(name), manualsName)
	return slices.Contains(f.passphrases, text) || (hasManualsName && isRandomKey(text))
}

func isRandomKey(text string) bool {
	key, err := base64.StdEncoding.DecodeString(text)
	return err == nil && len(key) == 32
}

// listFile has the paths of this account's files with passphrases. It is beside the contexts.
func listFile() string { return filepath.Join(config.ContextStoreDir(), "meshswarm-passphrases.json") }

// Local returns a Finder that also knows the passphrases in the files that this account has passed to Remember.
func Local() Finder { return finderOf(listFile()) }

func finderOf(list string) (f Finder) {
	for _, path := range readList(list) {
		if text := readText(path); text != "" {
			f.passphrases = append(f.passphrases, text)
		}
	}
	return f
}

// Remember records the path of a file with a passphrase, but nothing of its content. It ignores pipes.
func Remember(path string) error { return remember(listFile(), path) }

func remember(list, path string) error {
	text := readText(path)
	if text == "" || inText(text).Found() {
		return nil
	}

	path, err := filepath.EvalSymlinks(path) // it may be /dev/stdin
	if err != nil {
		return err
	}
	if path, err = filepath.Abs(path); err != nil {
		return err
	}

	paths := readList(list)
	if slices.Contains(paths, path) {
		return nil
	}

	paths = slices.DeleteFunc(paths, func(other string) bool { return readText(other) == "" })
	encoded, _ := json.Marshal(append(paths, path)) // strings cannot fail
	if err := os.MkdirAll(filepath.Dir(list), 0o755); err != nil {
		return err
	}
	return atomicwriter.WriteFile(list, encoded, 0o600)
}

// readList returns no paths if the list cannot be read.
func readList(list string) (paths []string) {
	text, err := os.ReadFile(list)
	if err != nil || json.Unmarshal(text, &paths) != nil {
		return nil
	}
	return paths
}

// readText returns the text of a regular file, or "".
func readText(path string) string {
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() {
		return ""
	}

	file, err := os.Open(path)
	if err != nil {
		return ""
	}
	defer file.Close()

	content, err := io.ReadAll(io.LimitReader(file, MaxSize))
	if err != nil {
		return ""
	}
	return decode(content)
}
