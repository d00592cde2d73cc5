package device

import (
	"bytes"
	"crypto/cipher"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/flynn/noise"
	"golang.org/x/crypto/chacha20poly1305"
	"golang.org/x/crypto/curve25519"
	wg "golang.zx2c4.com/wireguard/device"
	"golang.zx2c4.com/wireguard/tai64n"
)

var suite = noise.NewCipherSuite(noise.DH25519, noise.CipherChaChaPoly, noise.HashBLAKE2s)

// identity is the device's static key pair. A handshake holds its read lock, taken before the exchange's lock.
type identity struct {
	sync.RWMutex
	private wg.NoisePrivateKey
	public  wg.NoisePublicKey
}

// SetPrivateKey replaces the device's key. The device stops sending in its existing sessions but still receives in
// them, and may start new handshakes at once.
func (d *Device) SetPrivateKey(key wg.NoisePrivateKey) error {
	public, err := curve25519.X25519(key[:], curve25519.Basepoint)
	if err != nil {
		return fmt.Errorf("derive the public key: %w", err)
	}
	d.identity.Lock()
	defer d.identity.Unlock()
	if d.identity.public == wg.NoisePublicKey(public) {
		return nil
	}
	d.identity.private, d.identity.public = key, wg.NoisePublicKey(public)
	d.gate.cookies.Init(d.identity.public)
	for _, p := range d.allPeers() {
		p.expireSessions()
	}
	return nil
}

// expireSessions ends sending in the peer's sessions, so that the next packet starts a handshake.
func (p *Peer) expireSessions() {
	p.exchange.Lock()
	p.dropAttempt()
	p.exchange.response = nil
	p.exchange.quietUntil.Store(0)
	p.sessions.current.Load().retire()
	p.sessions.next.Load().retire()
	p.exchange.Unlock()
}

// handshakeState begins Noise_IKpsk2_25519_ChaChaPoly_BLAKE2s. An initiator names the responder, and the source of its
// ephemeral key; a responder passes nil for both. Without a preshared key, WireGuard uses zeros.
func (id *identity) handshakeState(responder []byte, ephemeral io.Reader) (*noise.HandshakeState, error) {
	return noise.NewHandshakeState(noise.Config{
		CipherSuite:           suite,
		Pattern:               noise.HandshakeIK,
		Prologue:              []byte(wg.WGIdentifier),
		PresharedKey:          make([]byte, wg.NoisePresharedKeySize),
		PresharedKeyPlacement: 2,
		StaticKeypair:         noise.DHKey{Private: id.private[:], Public: id.public[:]},
		Initiator:             responder != nil,
		PeerStatic:            responder,
		Random:                ephemeral,
	})
}

// An attempt is an initiation of ours that waits for its response.
//
// It stores the inputs of the Noise state rather than the state itself, which a forged response could corrupt:
// ReadMessage does not undo its changes if the ephemeral key is of low order. So the state is rebuilt for each
// response.
type attempt struct {
	index     uint32
	ephemeral wg.NoisePrivateKey
	timestamp tai64n.Timestamp
	message   []byte // without its MACs
	made      time.Time
}

// write returns the initiator's state after the first Noise message, and that message. Both are the same each time.
func (a *attempt) write(id *identity, responder wg.NoisePublicKey) (*noise.HandshakeState, []byte, error) {
	state, err := id.handshakeState(responder[:], bytes.NewReader(a.ephemeral[:]))
	if err != nil {
		return nil, nil, err
	}
	body, _, _, err := state.WriteMessage(nil, a.timestamp[:])
	if err != nil {
		wipe(state)
		return nil, nil, err
	}
	return state, body, nil
}

// wipe overwrites the secrets of a state that can be reached from outside its package.
func wipe(state *noise.HandshakeState) {
	clear(state.LocalEphemeral().Private)
	*state = noise.HandshakeState{}
}

// transportKey takes the key out of a finished handshake's cipher. Transport messages carry their counters, and are
// encrypted concurrently, which noise.CipherState does not allow.
func transportKey(c *noise.CipherState) cipher.AEAD {
	key := c.UnsafeKey()
	aead, _ := chacha20poly1305.New(key[:]) // noise has made the same call with this key
	clear(key[:])
	*c = noise.CipherState{}
	return aead
}
