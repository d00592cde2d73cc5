// Package doctor checks this machine and its node, and writes support bundles. It needs Linux. Package checkup has the
// command line, asks other machines, and checks the swarm as a whole (cmd/internal/checkup/swarm.go).
//
// A check is a function in the file of its topic, and an entry in the list in doctor.go. The checks run concurrently.
package doctor
