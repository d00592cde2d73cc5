// Package config is the configuration of a node. It reads and writes the data directory, and runs nothing.
//
// config.go has the node's flags, with their defaults and checks, and stored.go what a restart remembers.
//
// A new flag is a field of Flags if a restart should remember it, and otherwise of Config. Declare the flag itself in
// cmd/internal/local/up.go. Then let the tests update the reference and the golden node.json:
//
//	UPDATE=1 go test ./cmd/meshswarm -run Reference
//	UPDATE=1 go test ./agent -run Golden
package config
