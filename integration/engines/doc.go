// Package engines tests nodes with the built-in engine, Docker and Podman, engines that stop, and copies of images.
package engines
