// Package integration has no code. Most of its folders test one area each, with whole swarms on a real container
// engine, over package internal/lab. The other folders have what tests and examples share; for example, images makes
// container images without a registry.
package integration
