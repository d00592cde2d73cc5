package sandbox

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/netip"

	"github.com/meshswarm/meshswarm/netstack/tasksocket"
)

// The protocol uses a SOCK_SEQPACKET unix socket: one request packet, one or more reply packets, close. DESIGN.md has
// the details.
const (
	protocolVersion = 1
	maxRequest      = 256
	maxReply        = 1 << 16
	maxSockets      = 1 << 16
	socketsPerReply = 256
	maxListeners    = 1024
	maxWarnings     = 16
	dnsFiles        = 2 // the DNS sockets, which come before the devices' descriptors
	maxFiles        = dnsFiles + maxDevices
)

const (
	wantHandover  = "handover"
	wantSockets   = "sockets"
	wantListeners = "listeners"
	wantTraffic   = "traffic"
	wantConnect   = "connect"
	wantRemove    = "remove"
	wantEnds      = "ends"

	wantUnconnected = "unconnected"
)

type request struct {
	Version int    `json:"version"`
	Want    string `json:"want"`
	// Port is for a connect request.
	Port uint16 `json:"port,omitempty"`
	// Server and UDP are for a connect request, in place of Port.
	Server netip.AddrPort `json:"server,omitzero"`
	UDP    bool           `json:"udp,omitempty"`
	// Network is for a remove request.
	Network string `json:"network,omitempty"`
	// IPv6 is for a request for unconnected sockets.
	IPv6 bool `json:"ipv6,omitempty"`
}

type reply struct {
	Version   int              `json:"version"`
	Error     string           `json:"error,omitempty"`
	Devices   []deviceReply    `json:"devices,omitempty"`
	Warnings  []string         `json:"warnings,omitempty"`
	Sockets   []Socket         `json:"sockets,omitempty"`
	Traffic   *Traffic         `json:"traffic,omitempty"`
	Listeners []netip.AddrPort `json:"listeners,omitempty"`
	// Servers are the name servers that Spec.ResolvConf had.
	Servers []netip.AddrPort `json:"servers,omitempty"`
	// TaskSockets says whether the namespace is prepared for the node's sockets, or why not.
	TaskSockets tasksocket.Support `json:"taskSockets,omitempty"`
	// MaxFiles is Handover.MaxFiles.
	MaxFiles int64 `json:"maxFiles,omitempty"`
	// More: another reply packet follows.
	More bool `json:"more,omitempty"`
}

type deviceReply struct {
	DeviceSpec
	Kind Kind   `json:"kind"`
	MAC  string `json:"mac,omitempty"`
}

// Socket is an established TCP connection, from the task's side.
type Socket struct {
	Local  netip.AddrPort `json:"l"`
	Remote netip.AddrPort `json:"r"`
}

var errProtocol = errors.New("sandbox speaks nonsense")

func parseRequest(data []byte) (request, error) {
	var q request
	if len(data) > maxRequest {
		return q, errors.New("request is too long")
	}
	if err := json.Unmarshal(data, &q); err != nil {
		return q, errors.New("request is not JSON")
	}
	if q.Version != protocolVersion {
		return q, fmt.Errorf("version %d is not spoken here, only %d", q.Version, protocolVersion)
	}
	return q, nil
}

// parseReply decodes and checks a reply.
func parseReply(data []byte) (reply, error) {
	var r reply
	if len(data) > maxReply {
		return r, fmt.Errorf("%w: reply is too long", errProtocol)
	}
	if err := json.Unmarshal(data, &r); err != nil {
		return r, fmt.Errorf("%w: %v", errProtocol, err)
	}
	if r.Error != "" {
		return r, fmt.Errorf("sandbox refused: %.200q", r.Error)
	}
	if r.Version != protocolVersion {
		return r, fmt.Errorf("%w: version %d", errProtocol, r.Version)
	}
	if len(r.Warnings) > maxWarnings || len(r.Sockets) > socketsPerReply {
		return r, fmt.Errorf("%w: too many entries", errProtocol)
	}
	return r, nil
}

// devices matches the descriptions of the devices with the number of descriptors in the message: DNS UDP, DNS TCP, then
// one per device. It does not touch the descriptors.
func (r reply) devices(files int) ([]Device, error) {
	spec := Spec{Changes: true} // any number of them may be Default
	out := make([]Device, 0, len(r.Devices))
	for _, d := range r.Devices {
		dev := Device{DeviceSpec: d.DeviceSpec, Kind: d.Kind}
		switch d.Kind {
		case KindTUN, KindPair:
		case KindPacket:
			mac, err := net.ParseMAC(d.MAC)
			if err != nil || len(mac) != 6 {
				return nil, fmt.Errorf("%w: device %q has no hardware address", errProtocol, d.Name)
			}
			dev.MAC = mac
		default:
			return nil, fmt.Errorf("%w: device kind %q", errProtocol, d.Kind)
		}
		spec.Devices = append(spec.Devices, d.DeviceSpec)
		out = append(out, dev)
	}
	if err := spec.Validate(); err != nil {
		return nil, fmt.Errorf("%w: %v", errProtocol, err)
	}
	if files != dnsFiles+len(out) {
		return nil, fmt.Errorf("%w: %d descriptors for %d devices", errProtocol, files, len(out))
	}
	return out, nil
}
