// Package config is the configuration of a node. It reads and writes the data directory, and runs nothing.
//
//	config.go   the node's flags, with their defaults and checks
//	addr.go     the addresses and ports that the node listens on and advertises
//	stored.go   what a restart remembers; boot.go: whether the node should start at boot
//	engine.go   the choice of the container engine; engine_version.go: its API version
//	runtime.go  the choice of the built-in engine's runtime; obstacle.go: why it can start no container
//
// A new flag is a field of Flags if a restart should remember it, and otherwise of Config. Declare the flag itself in
// cmd/internal/local/up.go. Then let the tests update the reference and the golden node.json:
//
//	UPDATE=1 go test ./cmd/meshswarm -run Reference
//	UPDATE=1 go test ./agent -run Golden
package config
