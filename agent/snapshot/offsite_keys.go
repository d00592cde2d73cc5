package snapshot

import (
	"bytes"
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"strings"

	"golang.org/x/crypto/chacha20poly1305"
)

// A set has its own key, which is derived from the user's key and the name of the set's directory. Buckets also have
// sets that 0.3 and 0.4 began, which share one key. A node receives one of these, and never the user's.

const keySize = chacha20poly1305.KeySize

// ownKeyMark begins the name of a directory that has its own key.
const ownKeyMark = "k-"

// Keying says with which key a set is stored.
type Keying bool

// The values of Keying.
const (
	SharedKey Keying = false
	OwnKey    Keying = true
)

func newSealer(key []byte) sealer {
	aead, _ := chacha20poly1305.NewX(key) // fails only for another length than keySize
	return sealer{aead}
}

// dirOf returns the name of a set's directory.
func (o *OffSite) dirOf(set string, k Keying) string {
	if k == OwnKey {
		return ownKeyMark + hex.EncodeToString(o.derive("own set "+set, 16))
	}
	return hex.EncodeToString(o.derive("set "+set, 16))
}

func keyingOf(dir string) Keying { return Keying(strings.HasPrefix(dir, ownKeyMark)) }

// keyOf returns the key of a set's directory.
func (o *OffSite) keyOf(dir string) []byte {
	if keyingOf(dir) == OwnKey {
		return o.derive("key "+dir, keySize)
	}
	return o.derive("data", keySize)
}

func openSet(b backend, set, dir string, key []byte) *Repository {
	r := newRepository(b, newSealer(key), set)
	r.setDir = dir + "/"
	return r
}

func (o *OffSite) openDir(set, dir string) *Repository {
	return openSet(o.backend, set, dir, o.keyOf(dir))
}

// Open returns the repository that a set has under the SharedKey. Find works for any snapshot.
func (o *OffSite) Open(set string) *Repository { return o.openDir(set, o.dirOf(set, SharedKey)) }

// Find returns the repository that has one of the store's Snapshots. A set may have one for each Keying.
func (o *OffSite) Find(ctx context.Context, h *Header) (*Repository, error) {
	own := o.openDir(h.Set, o.dirOf(h.Set, OwnKey))
	sizes, err := o.backend.list(ctx, own.headerName(""))
	if err != nil {
		return nil, err
	}

	r := own
	if _, there := sizes[own.headerName(h.ID)]; !there {
		r = o.Open(h.Set)
	}
	r.headers = map[string]Header{r.headerName(h.ID): *h} // saves a request
	return r, nil
}

// grant is what a node needs for one set.
type grant struct {
	// Settings are those of the store's file, without its key.
	Settings map[string]string `json:"Settings"`
	Dir      string            `json:"Dir"`
	Key      []byte            `json:"Key"`
	// Owner is the holder's swarm. It is absent in a grant that a node of 0.6 has stored.
	Owner owner `json:"Owner,omitzero"`
}

// Grant returns what OpenGrant needs to open the repository of a set. It has the store's credentials.
func (o *OffSite) Grant(set string, k Keying) []byte {
	dir := o.dirOf(set, k)
	g := grant{Settings: o.settings, Dir: dir, Key: o.keyOf(dir), Owner: o.owner}
	data, _ := json.Marshal(g) // these types cannot fail
	return data
}

// OpenGrant returns the repository of a set. data is the result of Grant, which ReadOnly may have marked. The errors
// never quote data.
func OpenGrant(data []byte, set string) (*Repository, error) {
	data, onlyReads := bytes.CutSuffix(data, []byte(readOnlyLine))
	var g grant
	if json.Unmarshal(data, &g) != nil || len(g.Key) != keySize || !plainPath.MatchString(g.Dir) {
		return nil, errors.New("the leader has sent no valid key")
	}
	b, _, err := openBackend(g.Settings)
	if err != nil {
		return nil, err
	}
	if onlyReads {
		b = onlyReading(b)
	} else if g.Owner.Swarm != "" {
		b = &owned{backend: b, owner: g.Owner}
	}
	return openSet(b, set, g.Dir, g.Key), nil
}
