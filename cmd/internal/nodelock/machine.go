package nodelock

import (
	"crypto/sha256"
	"encoding/hex"
	"net"
	"os"
	"slices"
	"strings"
)

// Machine identifies a machine among those that share a file system. No single field would do: machines are renamed,
// clones of an image share their ID, machines without a disk get a new ID at each boot, and network cards are replaced.
type Machine struct {
	// Name is the host name.
	Name string `json:"Name"`
	// ID is a hash of /etc/machine-id, which machine-id(5) asks programs not to store.
	ID string `json:"ID"`
	// Card is the hardware address of the first network interface that is in use, if there is one.
	Card string `json:"Card,omitempty"`
}

// identity is this machine as it is now.
type identity struct {
	Machine
	// cards has the hardware addresses of all interfaces.
	cards []string
}

// SystemID returns the content of /etc/machine-id, or "" if the machine has none.
func SystemID() string {
	text, _ := os.ReadFile("/etc/machine-id")
	return strings.TrimSpace(string(text))
}

// identify describes this machine. What cannot be read stays empty, and the other fields decide.
func identify() (self identity) {
	self.Name, _ = os.Hostname()
	sum := sha256.Sum256([]byte("meshswarm " + SystemID()))
	self.ID = hex.EncodeToString(sum[:8])
	interfaces, _ := net.Interfaces()
	for _, i := range interfaces {
		if len(i.HardwareAddr) == 0 {
			continue
		}
		self.cards = append(self.cards, i.HardwareAddr.String())
		if self.Card == "" && isInUse(i) {
			self.Card = i.HardwareAddr.String()
		}
	}
	return self
}

// isInUse reports whether an interface is connected to a network. Others may have the same hardware address on every
// machine, such as the link to a server's management controller.
func isInUse(i net.Interface) bool {
	if i.Flags&net.FlagRunning == 0 {
		return false
	}
	addrs, _ := i.Addrs()
	return slices.ContainsFunc(addrs, func(a net.Addr) bool {
		network, ok := a.(*net.IPNet)
		return ok && network.IP.IsGlobalUnicast()
	})
}

// likeness is 0 if a record is of another machine, which means that fewer than two of its fields match. It is higher
// for a better match, and the card counts most.
func (own identity) likeness(m Machine) int {
	matches := 0
	if m.Name == own.Name {
		matches++
	}
	if m.ID == own.ID {
		matches++
	}
	switch {
	case matches > 0 && slices.Contains(own.cards, m.Card):
		return 1 + matches
	case matches == 2:
		return 1
	}
	return 0
}

// lacksCard reports whether a record has a card that this machine does not have.
func (own identity) lacksCard(m Machine) bool {
	return m.Card != "" && !slices.Contains(own.cards, m.Card)
}

// record returns what replaces an earlier record. That keeps its card if the network is not up yet.
func (own identity) record(earlier Machine) Machine {
	m := own.Machine
	if m.Card == "" && !own.lacksCard(earlier) {
		m.Card = earlier.Card
	}
	return m
}
