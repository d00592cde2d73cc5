package state

import (
	"fmt"
	"net/netip"
	"strconv"
)

// LabelMetrics is a label of the swarm that has all managers serve the swarm's metrics: at a port of the address where
// their control port listens, or at IP:PORT.
const LabelMetrics = "meshswarm.metrics"

// MetricsAddr parses the value of LabelMetrics; host is the address for a port alone. An empty value is the zero
// AddrPort.
func MetricsAddr(value string, host netip.Addr) (netip.AddrPort, error) {
	if value == "" {
		return netip.AddrPort{}, nil
	}
	if port, err := strconv.ParseUint(value, 10, 16); err == nil && port != 0 {
		return netip.AddrPortFrom(host, uint16(port)), nil
	}
	if addr, err := netip.ParseAddrPort(value); err == nil && addr.Port() != 0 {
		return addr, nil
	}
	return netip.AddrPort{}, fmt.Errorf("%q is no address for the metrics: write a port, or IP:PORT", value)
}
