// Command meshswarm is the command line of meshswarm, a Docker-Swarm-mode orchestrator that needs no privileges on the
// host.
//
// This package only assembles the commands, which are in a package for each noun below cmd/internal. Its tests run
// whole command lines: see testdata/script.
//
// On macOS and Windows, and on Linux with the build tag "laptop", the binary has no node: laptop.go takes the place of
// node.go, and all commands that talk to a swarm stay.
//
// The hidden command "sandbox" runs inside a task's sandbox container. agent/sandbox/early starts it before the rest of
// the binary is initialized.
package main
