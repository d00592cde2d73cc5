// Package attacks tests a compromised node, and floods and garbage at every listener.
package attacks
