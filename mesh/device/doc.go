// Package device implements the WireGuard protocol. Numbers of sections are those of its paper,
// wireguard.com/papers/wireguard.pdf.
//
// It has no cryptography of its own. The handshake is github.com/flynn/noise's (noise.go). MACs and cookies, the replay
// window, timestamps, the rate limiter and the constants are golang.zx2c4.com/wireguard's. The tests run against that
// module's device, in both roles.
//
//   - handshake.go frames the handshake's messages, and gate.go decides which of them are worth processing.
//   - session.go has a peer's sessions, timers.go when they are renewed and erased, transport.go their messages.
//   - outbound.go and inbound.go are the path of a packet; allowed_ips.go finds its peer.
//
// The module's own device is not used because a packet passes through seven goroutines there, a silent peer costs 41
// KiB, and the queues are unbounded. None of that can be changed from outside. This device differs as follows:
//
//   - A peer has a Route instead of an endpoint: the device does not know which paths lead to it (config.go). It is
//     configured by calls instead of WireGuard's text protocol.
//   - The initiations of two nodes do not cross, which would leave them without a session, or with one that works in
//     one direction. Lost messages of a handshake are sent again soon (exchange.go).
//   - A copy of the peer's latest initiation is answered until its session is confirmed, where WireGuard stays silent.
//     The copy may be a replay, so it changes no session and no path: the same response goes to the peer's Route again,
//     at most 50 times a second.
//   - The goroutine that has read a few packets also encrypts and sends them, or decrypts and writes them. Workers get
//     only what keeps a processor busy (worker.go, serial_queue.go).
//   - The packets that wait are limited, for each peer and in all, and a buffer is as large as a packet (pools.go).
//   - Moving a timer is a single store (timer.go).
//
// Between Up and Close, the device runs a reader of the tun.Device, a receiver per socket, and per processor a worker
// and a goroutine for handshakes. A silent peer has no goroutine. Locks are taken in this order: Device.configuring,
// the identity, a peer's exchange, its Route's locks. No packet is sent under the identity or an exchange, because that
// may wait for a goroutine that needs them.
//
// Ephemeral keys are overwritten when their handshake ends, and the device's copy of the static key by Close. The
// ciphers' copies of their keys and Noise's chaining key cannot be reached, and are left to the garbage collector.
//
// There are no preshared keys, no firewall marks and no control socket.
package device
