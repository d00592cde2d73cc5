package secrets

import (
	"bytes"
	"crypto/sha256"
	"crypto/subtle"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/meshswarm/meshswarm/internal/filesystem"
)

var (
	// ErrLocked: the node's key is sealed with the swarm's unlock key.
	ErrLocked = errors.New("the node's key is sealed: its swarm's unlock key opens it")
	// ErrUnlockKey: the unlock key does not open the node's key. The text begins like Docker's.
	ErrUnlockKey = errors.New("swarm could not be unlocked: invalid key provided " +
		"(a manager that was off when the key was changed still has the one before)")
	// ErrUnlockText: the text is not an unlock key.
	ErrUnlockText = errors.New(
		"invalid key: want SWMKEY-1- and 43 characters, as printed by `meshswarm swarm unlock-key`")
)

// unlockPrefix is Swarm's. The key follows, in base64 without padding.
const unlockPrefix = "SWMKEY-1-"

// Lock seals the managers' keys on their disks. The zero value does not.
type Lock struct {
	// Key is the swarm's unlock key, with SealKeySize bytes. If it is empty, managers are not locked.
	Key []byte `json:"Key"`
	// Version grows with each change of the swarm's lock, so that a manager which replays old log entries does not
	// return to an old lock.
	Version uint64 `json:"Version"`
}

// On reports whether managers are locked.
func (l Lock) On() bool { return len(l.Key) > 0 }

// Equal compares two locks in constant time.
func (l Lock) Equal(o Lock) bool {
	return l.Version == o.Version && subtle.ConstantTimeCompare(l.Key, o.Key) == 1
}

// String hides the key from logs.
func (l Lock) String() string {
	if l.On() {
		return fmt.Sprintf("locked (version %d)", l.Version)
	}
	return fmt.Sprintf("not locked (version %d)", l.Version)
}

// GoString returns String, to hide the key from %#v.
func (l Lock) GoString() string { return l.String() }

// FormatUnlockKey returns the text of an unlock key, or "" for none.
func FormatUnlockKey(key []byte) string {
	if len(key) == 0 {
		return ""
	}
	return unlockPrefix + base64.RawStdEncoding.EncodeToString(key)
}

// ParseUnlockKey parses the result of FormatUnlockKey. Its error is ErrUnlockText.
func ParseUnlockKey(text string) ([]byte, error) {
	rest, ok := strings.CutPrefix(strings.TrimSpace(text), unlockPrefix)
	if !ok || len(rest) != base64.RawStdEncoding.EncodedLen(SealKeySize) {
		return nil, ErrUnlockText
	}
	key, err := base64.RawStdEncoding.Strict().DecodeString(rest)
	if err != nil {
		return nil, ErrUnlockText
	}
	return key, nil
}

// Lock returns what seals this node's key on disk.
func (i *Identity) Lock() Lock { return i.keys.lock }

// WithLock returns this identity with another lock, or none, which applies from its next Save. A worker's identity is
// never sealed.
func (i *Identity) WithLock(l Lock) (*Identity, error) {
	if i.Role() != RoleManager {
		l = Lock{} // without a version, so that the next lock applies when the node becomes a manager
	}
	keys, err := i.keys.locked(l)
	if err != nil {
		return nil, err
	}
	block, err := decodeBlock(i.keyPEM, typeKey)
	if err != nil {
		return nil, err
	}
	block.Headers = keys.headers()
	next := *i
	next.keys, next.keyPEM = keys, pem.EncodeToMemory(block)
	return &next, nil
}

// typeSealed is the type of the PEM block in a sealed key file. The block contains the whole unsealed file. Its
// ownerHeader has the digest of the public key, which shows to which certificate the file belongs.
const (
	typeSealed  = "SEALED PRIVATE KEY"
	ownerHeader = "meshswarm-key-of"
)

// IsNodeKey reports whether a PEM block is the content of a node's key file, sealed or not.
func IsNodeKey(block *pem.Block) bool {
	return block.Headers[storageHeader] != "" || block.Headers[ownerHeader] != ""
}

// sealKey returns the content of the key file.
func (i *Identity) sealKey() ([]byte, error) {
	if !i.keys.lock.On() {
		return i.keyPEM, nil
	}
	s, err := NewSealer(i.keys.lock.Key)
	if err != nil {
		return nil, err
	}
	return pem.EncodeToMemory(&pem.Block{
		Type:    typeSealed,
		Headers: map[string]string{ownerHeader: ownerOf(i.leaf)},
		Bytes:   s.Seal([]byte(keyFile), i.keyPEM),
	}), nil
}

func ownerOf(c *x509.Certificate) string {
	sum := sha256.Sum256(c.RawSubjectPublicKeyInfo)
	return base64.StdEncoding.EncodeToString(sum[:])
}

// keyMatches reports whether the content of a key file, sealed or not, belongs to a node's certificate.
func keyMatches(data, certPEM []byte) bool {
	chain, err := parseCerts(certPEM)
	if err != nil {
		return false
	}
	if block, _ := pem.Decode(data); block != nil && block.Type == typeSealed {
		return block.Headers[ownerHeader] == ownerOf(chain[0])
	}
	key, _, err := parseKey(data)
	return err == nil && key.PublicKey.Equal(chain[0].PublicKey)
}

// openKey returns the unsealed content of a key file. The error is ErrLocked or ErrUnlockKey if unlock does not open
// it.
func openKey(data, unlock []byte) ([]byte, error) {
	block, rest := pem.Decode(data)
	if block == nil || block.Type != typeSealed {
		return data, nil // not sealed, or damaged, which the parser notices
	}
	if len(bytes.TrimSpace(rest)) != 0 {
		return nil, errors.New("read node key: more than one PEM block")
	}
	if len(unlock) == 0 {
		return nil, ErrLocked
	}
	s, err := NewSealer(unlock)
	if err != nil {
		return nil, ErrUnlockKey
	}
	plain, err := s.Open([]byte(keyFile), block.Bytes)
	if err != nil {
		return nil, ErrUnlockKey
	}
	return plain, nil
}

// removeTempKeys removes the temporary key files of a write that crashed (package durable): an unsealed copy must not
// stay beside a sealed one.
func removeTempKeys(dir string) error {
	left, err := filesystem.Glob(dir, "."+keyFile+"*")
	if err != nil {
		return err
	}
	for _, path := range left {
		if err := os.Remove(path); err != nil {
			return err
		}
	}
	return nil
}
