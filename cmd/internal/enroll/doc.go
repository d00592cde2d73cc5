// Package enroll is `node add`: it turns accounts on other machines into nodes, with one ssh login per machine. It runs
// on every system.
//
// The login runs sh, which reads a short script from its input (login.go), so the account's own shell does not matter.
// The script receives the binary (binary.go) under a temporary name, and runs its hidden command `enroll`, in package
// local. That command answers each Request with a Result: it checks the machine, installs itself, and starts and joins
// the node. Finally the same login can carry the API, which is how the first machine's swarm is reached.
//
// Each step checks the current state, so the command can be repeated after an interruption. A machine that fails is
// restored to its previous state, unless it has already joined.
//
// Before a new machine joins, it reports where it reaches a manager. That report and the address that ssh uses decide
// which address and name its node gets, and whether it replaces a former node (place.go). No other service is asked.
//
// At the end, the command connects to the ports of each machine, and warns about closed ones (reachable.go).
//
// `node rm` uses the same script to uninstall a machine (installation.go), and `node reboot` to reboot one
// (maintenance.go).
//
// Machines are added one after the other, because ssh and sudo may ask at the terminal.
package enroll
