package secrets

import (
	"bytes"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/meshswarm/meshswarm/internal/testing/goldentest"
)

// decoded is a node's identity, and what others recognize it by.
type decoded struct {
	NodeID, SwarmID string
	Role            Role
	StorageKeys     [][]byte
	Lock            Lock
	// Pinned: its CA is the one in the join token. Named: its CA has the ID that is in the store. Proved: the Proof for
	// a certificate request is valid.
	Pinned, Named, Proved bool
}

// encoded is what the node writes to disk, into the store, and sends to managers.
type encoded struct {
	Files         map[string]string
	Token, RootID string
	CSR           []byte
	Proof         Proof
}

// TestGolden: what an earlier version has sealed, signed, and written to a node's disk can still be read.
func TestGolden(t *testing.T) {
	key := bytes.Repeat([]byte{7}, SealKeySize)
	for name, lock := range map[string]Lock{"identity": {}, "identity-locked": {Key: key, Version: 3}} {
		goldentest.CheckValue(t, name, identityCodec(t, lock.Key), decoded{
			NodeID:      "node1",
			SwarmID:     "swarm1",
			Role:        RoleManager,
			StorageKeys: [][]byte{key, bytes.Repeat([]byte{8}, SealKeySize)},
			Lock:        lock,
			Pinned:      true,
			Named:       true,
			Proved:      true,
		})
	}

	sealer, err := NewSealer(key)
	if err != nil {
		t.Fatal(err)
	}
	open := func(sealed []byte) (string, error) {
		plain, err := sealer.Open([]byte("place"), sealed)
		return string(plain), err
	}
	goldentest.CheckValue(t, "sealed", goldentest.Codec[string]{
		Encode: func(s string) ([]byte, error) { return sealer.Seal([]byte("place"), []byte(s)), nil },
		Decode: open,
		Text:   contentOf(open),
	}, "content")

	type backup struct{ About, Content string }
	read := func(data []byte) (backup, error) {
		a, err := OpenArchive(bytes.NewReader(data))
		if err != nil {
			return backup{}, err
		}
		r, err := a.Open([]byte("passphrase"))
		if err != nil {
			return backup{}, err
		}
		content, err := io.ReadAll(r)
		return backup{string(a.About), string(content)}, err
	}
	goldentest.CheckKeys(t, archiveTop{})
	goldentest.CheckValue(t, "backup", goldentest.Codec[backup]{
		Encode: func(b backup) ([]byte, error) {
			how := Derivation{Argon2id: 19, Salt: []byte("some salt"), Time: 1, Memory: 64, Factor: 2}
			var out bytes.Buffer
			key := ArchiveKey{Key: how.key([]byte("passphrase")), How: how}
			w, err := NewArchive(&out, key, json.RawMessage(b.About))
			if err != nil {
				return nil, err
			}
			if _, err := io.WriteString(w, b.Content); err != nil {
				return nil, err
			}
			err = w.Close()
			return out.Bytes(), err
		},
		Decode: read, Text: contentOf(read),
	}, backup{`{"SwarmID":"s"}`, "content"})
	goldentest.Check(t, "backup-key", goldentest.JSON[ArchiveKey]())

	authority := mustAuthority(t)
	manager := mustIdentity(t, authority, "node1", RoleManager, time.Now(), time.Hour)
	worker := mustIdentity(t, authority, "node2", RoleWorker, time.Now(), time.Hour)
	names := func(i *Identity) string { return fmt.Sprintf("%s %d", i.leaf.Subject, i.leaf.ExtKeyUsage) }
	goldentest.CheckWords(t, map[string]any{
		// A node's names, and the usages that its peers require: 1 for servers, 2 for clients (x509.ExtKeyUsage).
		"CN=node1,OU=swarm-manager,O=swarm1 [2 1]":             names(manager),
		"CN=node2,OU=swarm-worker,O=swarm1 [2]":                names(worker),
		"SWMKEY-1-BwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwc": FormatUnlockKey(key),
		"65536":                  archiveChunk,
		"6164000000000000010200": fmt.Sprintf("%x", archiveAD([]byte("ad"), 258, false)),
		"6164000000000000010201": fmt.Sprintf("%x", archiveAD([]byte("ad"), 258, true)),
	})
}

// contentOf compares sealed encodings, which are different each time, by their content.
func contentOf[T any](decode func([]byte) (T, error)) func([]byte) ([]byte, error) {
	return func(data []byte) ([]byte, error) {
		v, err := decode(data)
		if err != nil {
			return nil, err
		}
		return json.Marshal(v)
	}
}

func identityCodec(t *testing.T, unlock []byte) goldentest.Codec[decoded] {
	decode := func(data []byte) (decoded, error) {
		var w encoded
		if err := json.Unmarshal(data, &w); err != nil {
			return decoded{}, err
		}
		dir := t.TempDir()
		for name, text := range w.Files {
			if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
				return decoded{}, err
			}
		}
		i, err := LoadIdentity(dir, unlock)
		if err != nil {
			return decoded{}, err
		}
		token, err := ParseToken(w.Token)
		if err != nil {
			return decoded{}, err
		}
		prover, err := CheckProof(i.rootPEM, "swarm1", w.Proof, w.CSR, i.Expiry().Add(time.Second))
		return decoded{
			NodeID: i.NodeID(), SwarmID: i.SwarmID(), Role: i.Role(), StorageKeys: i.StorageKeys(), Lock: i.Lock(),
			Pinned: digestOf(i.trusted[0]) == token.Digest,
			Named:  i.Trusts()[0] == w.RootID,
			Proved: prover.NodeID == i.NodeID(),
		}, err
	}
	return goldentest.Codec[decoded]{Decode: decode, Text: contentOf(decode), Encode: func(k decoded) ([]byte, error) {
		a := mustAuthority(t)
		i := mustIdentity(t, a, k.NodeID, k.Role, time.Now(), time.Hour)
		block, _ := pem.Decode(i.keyPEM)
		block.Headers = keyring{storage: k.StorageKeys, lock: k.Lock}.headers()
		i, err := NewIdentity(i.rootPEM, i.certPEM, pem.EncodeToMemory(block))
		if err != nil {
			return nil, err
		}
		dir, w := t.TempDir(), encoded{Files: map[string]string{}, RootID: a.ID()}
		if err := i.Save(dir); err != nil {
			return nil, err
		}
		for _, name := range []string{"swarm-root-ca.crt", "swarm-node.crt", "swarm-node.key"} {
			text, err := os.ReadFile(filepath.Join(dir, name))
			if err != nil {
				return nil, err
			}
			w.Files[name] = string(text)
		}
		if w.Token, err = NewToken(a.Digest()); err != nil {
			return nil, err
		}
		if _, w.CSR, err = NewKey(); err != nil {
			return nil, err
		}
		if w.Proof, err = i.Prove(w.CSR); err != nil {
			return nil, err
		}
		return json.Marshal(w)
	}}
}
