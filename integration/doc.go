// Package integration has no code. Each folder with a main_test.go tests one area with whole swarms on a real container
// engine, over package internal/lab. The other folders have what tests and examples share; for example, images makes
// container images without a registry.
package integration
