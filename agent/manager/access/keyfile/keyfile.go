// Package keyfile recognizes the files with which a swarm is controlled or its backups are opened, so that no project
// and no build sends them to a task or into an image. It judges by content, with the parsers that read those files, and
// asks no swarm: the answer is the same for an admin and for a deployer, and is of no help in guessing a passphrase.
//
// It guards against accidents. A key in an archive, or in an encoding that the manual does not use, is not found.
package keyfile

import (
	"bytes"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/meshswarm/meshswarm/agent/manager/access"
	"github.com/meshswarm/meshswarm/agent/snapshot"
	"github.com/meshswarm/meshswarm/secrets"
)

// MaxSize is the size of the largest file that is searched, in bytes. A backup is recognized at any size.
const MaxSize = 64 << 10

// backupStart begins a backup of any version.
const backupStart = "meshswarm backup "

// Kind names a kind of key in a sentence.
type Kind string

// The kinds of keys. A backup is encrypted, but whoever has it can guess at its passphrase.
const (
	Access     Kind = "an access file"
	AccessKey  Kind = "the key of an access file"
	Store      Kind = "the file of an off-site store"
	Passphrase Kind = "the key of a swarm's backups"
	JoinToken  Kind = "a join token"
	UnlockKey  Kind = "an unlock key"
	NodeKey    Kind = "a node's key"
	Backup     Kind = "a backup of a swarm"
)

// Rotation says how to make a leaked key worthless.
func (k Kind) Rotation() string {
	switch k {
	case Access, AccessKey:
		return "replace its user with `meshswarm access rm` and `meshswarm access add`"
	case Store:
		return "change the store's credentials, run `meshswarm backup --stop`, and set the backups up with a new key"
	case Passphrase:
		return "run `meshswarm backup --stop`, and set the backups up with a new key"
	case JoinToken:
		return "replace it with `meshswarm join-token --rotate`"
	case UnlockKey:
		return "replace it with `meshswarm swarm unlock-key --rotate`"
	case NodeKey:
		return "treat that node as compromised: remove it with `meshswarm node rm --force`"
	}
	return "rotate the swarm's CA and secrets, unless the backup's passphrase is strong and has not leaked"
}

// Key describes what a file has. The zero value stands for an ordinary file.
type Key struct {
	Kind Kind
	// Embedded is set if the file also has other settings, which an application would miss if it were left out.
	Embedded bool
}

// Found reports whether the file has a key.
func (k Key) Found() bool { return k.Kind != "" }

// Describe returns a clause that says what the file with a name is.
func (k Key) Describe(name string) string {
	if k.Embedded {
		return fmt.Sprintf("%s contains %s", name, k.Kind)
	}
	return fmt.Sprintf("%s is %s", name, k.Kind)
}

// ErrRefused is wrapped by the errors of Refusal.
var ErrRefused = errors.New("no task or image may have that")

// Refusal returns the error for a file that can neither be sent nor be left out.
func (k Key) Refusal(name string) error {
	remedy := "move it out of the project"
	if k.Embedded {
		remedy = "take it out of that file"
	}
	return fmt.Errorf("%s, and %w: %s, and name it under `secrets` if a service needs it", k.Describe(name),
		ErrRefused, remedy)
}

// Finder recognizes keys. The zero value knows those that have a form of their own.
type Finder struct {
	// passphrases are those that this account has used.
	passphrases []string
}

// InFile is In for a local file. A file that cannot be read cannot be sent either, and has no key.
func (f Finder) InFile(path string) Key {
	info, err := os.Stat(path)
	if err != nil || !info.Mode().IsRegular() { // opening a named pipe would block
		return Key{}
	}

	file, err := os.Open(path)
	if err != nil {
		return Key{}
	}
	defer file.Close()

	if info.Size() <= MaxSize && isImportedKey(path) {
		return Key{Kind: AccessKey}
	}

	key, _ := f.read(path, file, info.Size())
	return key
}

// isImportedKey reports whether a file is the key of a docker context that was made of an access file. Only the
// certificate beside it tells it from any other key.
func isImportedKey(path string) bool {
	if filepath.Base(path) != "key.pem" {
		return false
	}

	cert := readText(filepath.Join(filepath.Dir(path), "cert.pem"))
	return access.IsUserKey([]byte(cert), []byte(readText(path)))
}

// read is In for a file of a size. It reads only as much as it needs.
func (f Finder) read(name string, r io.Reader, size int64) (Key, error) {
	if size <= MaxSize {
		content := make([]byte, size)
		_, err := io.ReadFull(r, content)
		return f.In(name, content), err
	}

	head := make([]byte, len(backupStart))
	if _, err := io.ReadFull(r, head); err != nil || string(head) != backupStart {
		return Key{}, err
	}

	rest, err := io.ReadAll(io.LimitReader(r, MaxSize))
	return backupIn(append(head, rest...)), err
}

// In returns the key in a file's content. The file's name matters only for a passphrase without a form of its own.
func (f Finder) In(name string, content []byte) Key {
	if key := backupIn(content); key.Found() || len(content) > MaxSize {
		return key
	}

	text := decode(content)
	switch {
	case isAccessFile([]byte(text)):
		return Key{Kind: Access}
	case f.isPassphrase(name, text):
		return Key{Kind: Passphrase}
	case isStore(text):
		return Key{Kind: Store}
	case isNodeKey(text):
		return Key{Kind: NodeKey}
	}
	return inText(text)
}

func backupIn(head []byte) Key {
	if !bytes.HasPrefix(head, []byte(backupStart)) {
		return Key{}
	}
	if _, err := secrets.OpenArchive(bytes.NewReader(head)); err != nil { // such as a script with that command
		return Key{}
	}
	return Key{Kind: Backup}
}

func isAccessFile(content []byte) bool {
	if !bytes.HasPrefix(content, []byte("meta.json\x00")) {
		return false
	}

	_, err := access.ReadFile(bytes.NewReader(content))
	return err == nil
}

func isStore(text string) bool {
	if !strings.Contains(text, "bucket") && !strings.Contains(text, "directory") {
		return false
	}

	_, err := snapshot.ParseOffSite([]byte(text))
	return err == nil
}

// isNodeKey reports whether a text is the key in a node's data directory, which opens all that is sealed there.
func isNodeKey(text string) bool {
	if !strings.HasPrefix(text, "-----BEGIN ") {
		return false
	}

	block, _ := pem.Decode([]byte(text))
	return block != nil && secrets.IsNodeKey(block)
}
