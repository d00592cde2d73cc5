package device

import (
	"errors"

	"golang.zx2c4.com/wireguard/conn"
	wg "golang.zx2c4.com/wireguard/device"
)

// Types that version 0.2 exported.
//
// Deprecated: Use the same names in golang.zx2c4.com/wireguard/device.
type (
	AllowedIPs         = wg.AllowedIPs
	CookieChecker      = wg.CookieChecker
	CookieGenerator    = wg.CookieGenerator
	Handshake          = wg.Handshake
	IndexTable         = wg.IndexTable
	IndexTableEntry    = wg.IndexTableEntry
	Keypair            = wg.Keypair
	Keypairs           = wg.Keypairs
	Logger             = wg.Logger
	MessageCookieReply = wg.MessageCookieReply
	MessageInitiation  = wg.MessageInitiation
	MessageResponse    = wg.MessageResponse
	MessageTransport   = wg.MessageTransport
	NoiseNonce         = wg.NoiseNonce
	NoisePresharedKey  = wg.NoisePresharedKey
	NoisePrivateKey    = wg.NoisePrivateKey
	NoisePublicKey     = wg.NoisePublicKey
)

// Functions and variables that version 0.2 exported.
//
// Deprecated: Use the same names in golang.zx2c4.com/wireguard/device.
var (
	DiscardLogf     = wg.DiscardLogf
	HMAC1           = wg.HMAC1
	HMAC2           = wg.HMAC2
	InitialChainKey = wg.InitialChainKey
	InitialHash     = wg.InitialHash
	KDF1            = wg.KDF1
	KDF2            = wg.KDF2
	KDF3            = wg.KDF3
	NewLogger       = wg.NewLogger
	ZeroNonce       = wg.ZeroNonce
)

// Constants that version 0.2 exported.
//
// Deprecated: Use the same names in golang.zx2c4.com/wireguard/device.
const (
	CookieRefreshTime              = wg.CookieRefreshTime
	DefaultMTU                     = wg.DefaultMTU
	HandshakeInitationRate         = wg.HandshakeInitationRate
	IPv4offsetDst                  = wg.IPv4offsetDst
	IPv4offsetSrc                  = wg.IPv4offsetSrc
	IPv4offsetTotalLength          = wg.IPv4offsetTotalLength
	IPv6offsetDst                  = wg.IPv6offsetDst
	IPv6offsetPayloadLength        = wg.IPv6offsetPayloadLength
	IPv6offsetSrc                  = wg.IPv6offsetSrc
	KeepaliveTimeout               = wg.KeepaliveTimeout
	LogLevelError                  = wg.LogLevelError
	LogLevelSilent                 = wg.LogLevelSilent
	LogLevelVerbose                = wg.LogLevelVerbose
	MaxContentSize                 = wg.MaxContentSize
	MaxMessageSize                 = wg.MaxMessageSize
	MaxPeers                       = wg.MaxPeers
	MaxSegmentSize                 = wg.MaxSegmentSize
	MaxTimerHandshakes             = wg.MaxTimerHandshakes
	MessageCookieReplySize         = wg.MessageCookieReplySize
	MessageCookieReplyType         = wg.MessageCookieReplyType
	MessageHandshakeSize           = wg.MessageHandshakeSize
	MessageInitiationSize          = wg.MessageInitiationSize
	MessageInitiationType          = wg.MessageInitiationType
	MessageKeepaliveSize           = wg.MessageKeepaliveSize
	MessageResponseSize            = wg.MessageResponseSize
	MessageResponseType            = wg.MessageResponseType
	MessageTransportHeaderSize     = wg.MessageTransportHeaderSize
	MessageTransportOffsetContent  = wg.MessageTransportOffsetContent
	MessageTransportOffsetCounter  = wg.MessageTransportOffsetCounter
	MessageTransportOffsetReceiver = wg.MessageTransportOffsetReceiver
	MessageTransportSize           = wg.MessageTransportSize
	MessageTransportType           = wg.MessageTransportType
	MinMessageSize                 = wg.MinMessageSize
	NoiseConstruction              = wg.NoiseConstruction
	NoisePresharedKeySize          = wg.NoisePresharedKeySize
	NoisePrivateKeySize            = wg.NoisePrivateKeySize
	NoisePublicKeySize             = wg.NoisePublicKeySize
	PaddingMultiple                = wg.PaddingMultiple
	QueueHandshakeSize             = wg.QueueHandshakeSize
	RejectAfterMessages            = wg.RejectAfterMessages
	RejectAfterTime                = wg.RejectAfterTime
	RekeyAfterMessages             = wg.RekeyAfterMessages
	RekeyAfterTime                 = wg.RekeyAfterTime
	RekeyAttemptTime               = wg.RekeyAttemptTime
	RekeyTimeout                   = wg.RekeyTimeout
	RekeyTimeoutJitterMaxMs        = wg.RekeyTimeoutJitterMaxMs
	UnderLoadAfterTime             = wg.UnderLoadAfterTime
	WGIdentifier                   = wg.WGIdentifier
	WGLabelCookie                  = wg.WGLabelCookie
	WGLabelMAC1                    = wg.WGLabelMAC1
)

// Bind returns the device's bind.
func (d *Device) Bind() conn.Bind { return d.bind }

// NewPeer adds a peer without addresses. Unlike SetPeer, it fails if the peer exists.
func (d *Device) NewPeer(key wg.NoisePublicKey, route Route) (*Peer, error) {
	d.configuring.Lock()
	defer d.configuring.Unlock()
	if d.LookupPeer(key) != nil {
		return nil, errors.New("adding existing peer")
	}
	err := d.setPeer(key, PeerConfig{Route: route})
	return d.LookupPeer(key), err
}

// RemoveAllPeers calls RemovePeer for each peer.
func (d *Device) RemoveAllPeers() {
	for _, p := range d.allPeers() {
		d.RemovePeer(p.key)
	}
}

// SendKeepalivesToPeersWithCurrentKeypair sends a keepalive to each peer that has a session.
func (d *Device) SendKeepalivesToPeersWithCurrentKeypair() {
	for _, p := range d.allPeers() {
		if p.session() != nil {
			p.SendKeepalive()
		}
	}
}

// Enlarge is a name of version 0.1.
//
// Deprecated: Use EnlargeBuffers.
func (d *Device) Enlarge(n int) { d.EnlargeBuffers(n) }
