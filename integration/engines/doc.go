// Package engines tests nodes with the built-in engine, Docker and Podman, engines that stop, and copies of images.
//
// TestConformance runs one table of services, conformanceCases, on the engine in MESHSWARM_TEST_ENGINE.
package engines
