// Package build builds images from Dockerfiles, in the built-in engine.
package build
