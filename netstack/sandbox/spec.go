package sandbox

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"path/filepath"
	"slices"

	"github.com/meshswarm/meshswarm/internal/jsonfile"
	"github.com/meshswarm/meshswarm/internal/lazyregexp"
	"github.com/meshswarm/meshswarm/netstack/tasksocket"
)

// Kind is the kind of a device. It decides how packets are framed on the descriptor.
type Kind string

const (
	// KindTUN is a TUN: each read and write is one virtio-net header (10 bytes) and one IP packet.
	KindTUN Kind = "tun"
	// KindPacket is an AF_PACKET socket at the other end of a veth pair: one virtio-net header (10 bytes) and one
	// Ethernet frame. Frames to the task have Device.MAC as destination. The task's own frames have it as source and
	// destination.
	KindPacket Kind = "packet"
	// KindPair is a SOCK_SEQPACKET socket whose other end the task's own kernel has, with the frames of a TUN. The
	// engine chooses it (PairsArg), not the Spec.
	KindPair Kind = "pair"
)

// Names of the files in the directory that the node and the sandbox share.
const (
	// SpecFile holds the Spec, JSON.
	SpecFile = "spec.json"
	// SocketFile is the unix socket that the sandbox serves.
	SocketFile = "sandbox.sock"
	// ErrorFile holds one line of text if the setup has failed.
	ErrorFile = "error"
)

// MountPoint is the path of the shared directory inside the sandbox container.
const MountPoint = "/run/meshswarm"

const (
	maxDevices  = 64
	maxAddrs    = 8
	maxSpecSize = 1 << 18
	minMTU      = 576
	minMTUv6    = 1280
	maxMTU      = 65535
)

// Spec is what a sandbox has to set up.
type Spec struct {
	// Kind is for all devices: KindTUN, KindPacket, or "" for TUN if /dev/net/tun can be opened, and packet sockets
	// otherwise.
	Kind Kind `json:"Kind,omitempty"`
	// Devices are in the order in which they are created. A task without networks has none, but still DNS and loopback.
	Devices []DeviceSpec `json:"Devices,omitempty"`
	// BesideEngine says that the engine has put devices into the namespace, too. Then DNS is at SecondDNSAddr.
	BesideEngine bool `json:"BesideEngine,omitempty"`
	// Changes says that devices are added and removed while the namespace exists. Several devices may then be Default,
	// and the oldest one wins.
	Changes bool `json:"Changes,omitempty"`
	// Joins says that the namespace belongs to a running container. If a device's name is taken there, it gets another
	// name.
	Joins bool `json:"Joins,omitempty"`
	// ResolvConf is the path of that container's resolv.conf, if it has to be changed to name SecondDNSAddr.
	ResolvConf string `json:"ResolvConf,omitempty"`
	// TaskSockets says whether the sandbox should prepare the namespace for the node's sockets, or why not.
	TaskSockets tasksocket.Support `json:"TaskSockets,omitempty"`
}

// DeviceSpec describes one network interface of the task.
type DeviceSpec struct {
	// Name inside the namespace: eth0, eth1, ….
	Name string `json:"Name"`
	// NetworkID is returned with the Handover.
	NetworkID string `json:"NetworkID"`
	// Addrs are the interface's addresses, with the prefix length of their subnets.
	Addrs []netip.Prefix `json:"Addrs"`
	// Gateways are in the subnets of Addrs, at most one per address family.
	Gateways []netip.Addr `json:"Gateways,omitempty"`
	// Subnets are the network's other subnets. They are reached through the gateways.
	Subnets []netip.Prefix `json:"Subnets,omitempty"`
	// Default makes the gateways the namespace's default routes.
	Default bool `json:"Default,omitempty"`
	// MTU is the largest IP packet, in bytes.
	MTU int `json:"MTU"`
}

var deviceName = lazyregexp.New(`^[a-z][a-z0-9]{0,14}$`)

// Validate returns the first error in the spec.
func (s Spec) Validate() error {
	switch s.Kind {
	case "", KindTUN, KindPacket:
	default:
		return fmt.Errorf("unknown device kind %q", s.Kind)
	}
	if len(s.Devices) > maxDevices {
		return fmt.Errorf("%d devices: at most %d networks per task", len(s.Devices), maxDevices)
	}
	names, defaults := map[string]bool{}, 0
	for _, d := range s.Devices {
		if err := d.Validate(); err != nil {
			return err
		}
		if names[d.Name] {
			return fmt.Errorf("device %s is listed twice", d.Name)
		}
		names[d.Name] = true
		if d.Default {
			defaults++
		}
	}
	if defaults > 1 && !s.Changes {
		return errors.New("more than one default device")
	}
	return nil
}

// isAssignable reports whether a device may have an address.
func isAssignable(a netip.Addr) bool {
	switch {
	case a.Is4In6(), a.IsUnspecified(), a.IsMulticast(), a.IsLoopback():
		return false
	}
	return true
}

// Validate returns the first error in the device.
func (d DeviceSpec) Validate() error {
	if !deviceName.MatchString(d.Name) || d.Name == "lo" {
		return fmt.Errorf("device name %q is not usable", d.Name)
	}
	if len(d.Addrs) == 0 || len(d.Addrs) > maxAddrs {
		return fmt.Errorf("device %s has %d addresses: needs 1 to %d", d.Name, len(d.Addrs), maxAddrs)
	}
	least := minMTU
	for _, a := range d.Addrs {
		if !a.IsValid() || !isAssignable(a.Addr()) {
			return fmt.Errorf("device %s: address %s is not usable", d.Name, a)
		}
		if a.Addr().Is6() {
			least = minMTUv6
		}
	}
	if d.MTU < least || d.MTU > maxMTU {
		return fmt.Errorf("device %s: MTU %d is not within %d and %d", d.Name, d.MTU, least, maxMTU)
	}
	if len(d.Subnets) > maxAddrs*2 {
		return fmt.Errorf("device %s: %d further subnets: at most %d", d.Name, len(d.Subnets), maxAddrs*2)
	}
	for _, p := range d.Subnets {
		if !p.IsValid() || p.Bits() == 0 {
			return fmt.Errorf("device %s: subnet %s is not usable", d.Name, p)
		}
	}
	seen := map[bool]bool{}
	for _, g := range d.Gateways {
		if _, ok := d.subnetOf(g); !ok {
			return fmt.Errorf("device %s: gateway %s is in none of its subnets", d.Name, g)
		}
		if seen[g.Is4()] {
			return fmt.Errorf("device %s has two gateways of one address family", d.Name)
		}
		seen[g.Is4()] = true
	}
	return nil
}

// HasIPv6 reports whether any device has an IPv6 address.
func (s Spec) HasIPv6() bool {
	return slices.ContainsFunc(s.Devices, DeviceSpec.hasIPv6)
}

func (d DeviceSpec) hasIPv6() bool {
	return slices.ContainsFunc(d.Addrs, func(a netip.Prefix) bool { return a.Addr().Is6() })
}

// subnetOf returns the device's address whose subnet contains g.
func (d DeviceSpec) subnetOf(g netip.Addr) (netip.Prefix, bool) {
	for _, a := range d.Addrs {
		if g.IsValid() && a.Contains(g) {
			return a, true
		}
	}
	return netip.Prefix{}, false
}

// Write writes the spec to the shared directory, atomically.
func (s Spec) Write(dir string) error {
	if err := s.Validate(); err != nil {
		return fmt.Errorf("sandbox spec: %w", err)
	}
	if err := jsonfile.Write(filepath.Join(dir, SpecFile), s); err != nil {
		return fmt.Errorf("write sandbox spec: %w", err)
	}
	return nil
}

// ReadSpec reads and checks the spec in the shared directory.
func ReadSpec(dir string) (Spec, error) {
	data, err := readLimited(filepath.Join(dir, SpecFile), maxSpecSize)
	if err != nil {
		return Spec{}, fmt.Errorf("read sandbox spec: %w", err)
	}
	var s Spec
	if err := json.Unmarshal(data, &s); err != nil {
		return Spec{}, fmt.Errorf("read sandbox spec: %w", err)
	}
	if err := s.Validate(); err != nil {
		return Spec{}, fmt.Errorf("sandbox spec: %w", err)
	}
	return s, nil
}
