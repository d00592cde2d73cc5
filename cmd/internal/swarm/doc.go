// Package swarm has the commands that create, join and change a swarm.
//
// swarm.go has init, join and leave, and update.go the settings of the swarm.
//
// The default of a setting for new swarms is in agent/manager/bootstrap.go.
package swarm
