// Package evil is a compromised worker. It joins a swarm with the workers' token, and uses the project's own client to
// try to get what does not belong to it. Each attack reports what it got, which must be nothing.
//
// The node gets more information than it could find out (the IDs of others' tasks and secrets), so that the tests do
// not rely on these being unknown. TestEvilNode runs it against a real manager; by hand: go run
// ./integration/attacks/evil/evilnode. Use it only with swarms of your own, because it floods them.
package evil
