// Package doctor checks this machine and its node, and writes support bundles. It needs Linux. Package checkup has the
// command line, asks other machines, and checks the swarm as a whole (cmd/internal/checkup/swarm.go).
//
// A check is a function in the file of its topic, and an entry in the list in doctor.go. The checks run concurrently.
//
//	machine.go         the kernel and the account
//	ipv6.go            what a machine without IPv4 can reach
//	node.go, nodes.go  the running node, its engine and its subnets
//	runtime.go         the built-in engine's runtime
//	start.go           what a first start needs: an engine and free ports
//	support_bundle.go  the support bundle, which agent/api/allowlist filters
package doctor
