package secrets

import (
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/meshswarm/meshswarm/internal/durable"
)

// The files of an identity.
const (
	rootFile    = "swarm-root-ca.crt"
	certFile    = "swarm-node.crt"
	keyFile     = "swarm-node.key"
	nextKeyFile = "swarm-node.key.next"
)

// maxFile limits the size of files that are read.
const maxFile = maxPEM

// Save writes the identity into dir, which it creates with mode 0700 if necessary.
//
// Certificate and key are two files, but must be replaced together. So Save first writes the new key beside the old
// one; the rename of the new certificate is the moment of change. After a crash or an error, the next LoadIdentity or
// Save completes the change if the new key belongs to the certificate, and otherwise undoes it.
func (i *Identity) Save(dir string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return fmt.Errorf("save identity: %w", err)
	}
	key, err := i.sealKey()
	if err != nil {
		return fmt.Errorf("save identity: %w", err)
	}
	if err := finishSave(dir); err != nil {
		return fmt.Errorf("save identity: %w", err)
	}
	for _, f := range []struct {
		name string
		data []byte
	}{{rootFile, i.rootPEM}, {nextKeyFile, key}, {certFile, i.certPEM}} {
		if err := durable.WriteFile(filepath.Join(dir, f.name), f.data); err != nil {
			return fmt.Errorf("save identity: %w", err)
		}
	}
	return replaceKey(dir)
}

// replaceKey renames the new key: the last step of Save.
func replaceKey(dir string) error {
	if err := os.Rename(filepath.Join(dir, nextKeyFile), filepath.Join(dir, keyFile)); err != nil {
		return fmt.Errorf("save identity: %w", err)
	}
	return durable.SyncDir(dir)
}

// finishSave completes or undoes an interrupted Save, and removes its temporary files: an unsealed key must not stay
// beside a sealed one. It needs no unlock key for that.
func finishSave(dir string) error {
	if err := removeTempKeys(dir); err != nil {
		return fmt.Errorf("remove old copies of the key: %w", err)
	}
	next, err := readFile(dir, nextKeyFile)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	certPEM, err := readFile(dir, certFile)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if keyMatches(next, certPEM) {
		return replaceKey(dir)
	}
	if key, err := readFile(dir, keyFile); err != nil || !keyMatches(key, certPEM) {
		return nil // never remove what may be the last copy
	}
	if err := os.Remove(filepath.Join(dir, nextKeyFile)); err != nil {
		return err
	}
	return durable.SyncDir(dir)
}

// LoadIdentity reads the identity that Save wrote; unlock is the swarm's unlock key, or nil. The error is
// os.ErrNotExist if dir has no identity, and ErrLocked or ErrUnlockKey if its key is sealed and unlock does not open
// it. LoadIdentity finishes an interrupted Save, even if it cannot open the key.
func LoadIdentity(dir string, unlock []byte) (*Identity, error) {
	certPEM, err := readFile(dir, certFile)
	if err != nil {
		if _, keyErr := os.Lstat(filepath.Join(dir, keyFile)); errors.Is(err, fs.ErrNotExist) && keyErr == nil {
			return nil, damaged(dir, err)
		}
		return nil, err
	}
	rootPEM, err := readFile(dir, rootFile)
	if err != nil {
		return nil, damaged(dir, err)
	}
	if err := finishSave(dir); err != nil {
		return nil, wrapLoad(dir, err)
	}
	i, err := loadKey(dir, rootPEM, certPEM, unlock)
	var unread *fs.PathError
	switch {
	case err == nil, isLocked(err):
		return i, err
	case errors.As(err, &unread) && !errors.Is(err, fs.ErrNotExist):
		return nil, wrapLoad(dir, err)
	}
	return nil, damaged(dir, err)
}

// LoadPeer reads the certificate of the identity in dir, even if its key is sealed. The error is os.ErrNotExist if
// there is no identity. Nothing is verified: LoadPeer is for the node's own directory.
func LoadPeer(dir string) (Peer, error) {
	data, err := readFile(dir, certFile)
	if err != nil {
		return Peer{}, err
	}
	block, _ := pem.Decode(data) // a cross-signed one may follow
	if block == nil {
		return Peer{}, damaged(dir, errors.New("no certificate"))
	}
	cert, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		return Peer{}, damaged(dir, err)
	}
	return peerFrom(cert, nil)
}

func isLocked(err error) bool { return errors.Is(err, ErrLocked) || errors.Is(err, ErrUnlockKey) }

func loadKey(dir string, rootPEM, certPEM, unlock []byte) (*Identity, error) {
	data, err := readFile(dir, keyFile)
	if err != nil {
		return nil, err
	}
	keyPEM, err := openKey(data, unlock)
	if err != nil {
		return nil, err
	}
	return NewIdentity(rootPEM, certPEM, keyPEM)
}

func wrapLoad(dir string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("load identity from %s: %w", dir, err)
}

// damaged returns the error for an identity with missing or invalid parts. It is never os.ErrNotExist, so that no new
// identity replaces the rest of an old one.
func damaged(dir string, err error) error {
	return fmt.Errorf("load identity from %s: the directory is incomplete or damaged (restore it, or remove it and "+
		"join again): %v", dir, err)
}

func readFile(dir, name string) ([]byte, error) {
	path := filepath.Join(dir, name)
	info, err := os.Stat(path)
	if err != nil {
		return nil, fmt.Errorf("load identity: %w", err)
	}
	if !info.Mode().IsRegular() || info.Size() > maxFile {
		return nil, fmt.Errorf("load identity: %s is not a file of at most %d bytes", path, maxFile)
	}
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("load identity: %w", err)
	}
	return data, nil
}
