package secrets

import (
	"encoding/base64"
	"errors"
	"strconv"
	"strings"
)

// The PEM headers of a key file; keys are base64.
const (
	// storageHeader has the storage keys, separated by commas, the present one first.
	storageHeader = "meshswarm-storage-key"
	// unlockHeader has the unlock key. It exists only inside a sealed file.
	unlockHeader  = "meshswarm-unlock-key"
	versionHeader = "meshswarm-lock-version"
)

// maxStorageKeys limits the storage keys of a node. Managers add a new key each time that autolock is turned on, and
// keep the older keys for the data that those have sealed. At the limit, where the keys take half of the largest key
// file, the current key stays in use.
const maxStorageKeys = 512

var errKeyring = errors.New("read node key: its headers are damaged")

// keyring has the keys in a key file besides the node's private key.
type keyring struct {
	storage [][]byte // never empty; the first one seals
	lock    Lock
}

// readKeyring parses the headers of a key file. If there are none, it makes a storage key.
func readKeyring(headers map[string]string) (keyring, error) {
	var k keyring
	text, ok := headers[storageHeader]
	if !ok {
		key, err := NewSealKey()
		k.storage = [][]byte{key}
		return k, err
	}
	for part := range strings.SplitSeq(text, ",") {
		key, err := base64.StdEncoding.DecodeString(part)
		if err != nil || len(key) != SealKeySize || len(k.storage) == maxStorageKeys {
			return k, errKeyring
		}
		k.storage = append(k.storage, key)
	}
	var err error
	if text, ok := headers[versionHeader]; ok {
		if k.lock.Version, err = strconv.ParseUint(text, 10, 64); err != nil {
			return k, errKeyring
		}
	}
	if text, ok := headers[unlockHeader]; ok {
		if k.lock.Key, err = base64.StdEncoding.DecodeString(text); err != nil || len(k.lock.Key) != SealKeySize {
			return k, errKeyring
		}
	}
	return k, nil
}

func (k keyring) headers() map[string]string {
	keys := make([]string, len(k.storage))
	for i, key := range k.storage {
		keys[i] = base64.StdEncoding.EncodeToString(key)
	}
	h := map[string]string{storageHeader: strings.Join(keys, ",")}
	if k.lock.Version != 0 {
		h[versionHeader] = strconv.FormatUint(k.lock.Version, 10)
	}
	if k.lock.On() {
		h[unlockHeader] = base64.StdEncoding.EncodeToString(k.lock.Key)
	}
	return h
}

// locked returns the keyring with another lock. If it was on disk unsealed until now, it gets a new storage key, so
// that an old copy of the disk does not open data that is written from now on.
func (k keyring) locked(l Lock) (keyring, error) {
	next := keyring{storage: k.storage, lock: l}
	if !k.lock.On() && l.On() && len(k.storage) < maxStorageKeys {
		key, err := NewSealKey()
		if err != nil {
			return k, err
		}
		next.storage = append([][]byte{key}, k.storage...)
	}
	return next, nil
}
