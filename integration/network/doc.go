// Package network tests what tasks can reach and what they cannot: names, VIPs, published ports, the outside.
package network
