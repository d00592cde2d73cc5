// Package lab starts swarms for the integration tests, as users do: with the binary under test and a real engine.
//
// A Lab has its nodes on 127.0.0.1, 127.0.0.2, …, with the usual ports. So only one runs at a time in a network, and
// Main gives the tests of each package a network namespace: packages run beside each other, the tests of one package in
// turn. Tests that need no swarm of their own use Shared. Machines are nodes with a network namespace each, for tests
// that cut cables and change addresses. Hosts are machines with sshd, and a SystemdHost also has real systemd:
// this machine's, or that of Debian 13 with its container engines (AddTrixieHost).
//
// All packages use the same engine (EngineHost), by default the built-in one that `make engine` starts. Tests that are
// about Docker ask for it (DockerHost). A test finds its containers by the ID of its swarm (Lab.Containers), and gives
// its volumes and images names that no other test uses.
//
// When a test ends, its lab reports each election and each node that went down, unless the test caused it. It also
// fails the test if `status` has a warning or an error that the test has not named (CheckStatus, ExpectProblem).
//
// The working directory of the tests is the root of the repository.
package lab
