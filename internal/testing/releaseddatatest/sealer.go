package releaseddatatest

import (
	"crypto/cipher"
	"crypto/rand"
	"errors"
	"testing"

	"golang.org/x/crypto/chacha20poly1305"
)

// Sealer opens and seals a node's files like the released versions, for packages that do not import secrets:
// XChaCha20-Poly1305, with the nonce in front.
type Sealer []cipher.AEAD

// Sealer returns the sealer of the directory's node.
func (f *DataDir) Sealer(t *testing.T) Sealer {
	t.Helper()
	var s Sealer
	for _, key := range f.Identity.StorageKeys {
		aead, err := chacha20poly1305.NewX(key)
		if err != nil {
			t.Fatal(err)
		}
		s = append(s, aead)
	}
	return s
}

// Seal encrypts plain with the node's current key.
func (s Sealer) Seal(ad, plain []byte) []byte {
	nonce := make([]byte, chacha20poly1305.NonceSizeX)
	_, _ = rand.Read(nonce) // never fails
	return s[0].Seal(nonce, nonce, plain, ad)
}

// Open decrypts what was sealed with any of the node's keys.
func (s Sealer) Open(ad, sealed []byte) ([]byte, error) {
	if len(sealed) >= chacha20poly1305.NonceSizeX {
		for _, aead := range s {
			plain, err := aead.Open(nil, sealed[:chacha20poly1305.NonceSizeX], sealed[chacha20poly1305.NonceSizeX:], ad)
			if err == nil {
				return plain, nil
			}
		}
	}
	return nil, errors.New("no key of the node opens it")
}
