// Package workertest is for tests of tasks. Engine is a container runtime in memory with its worker.Executor, and Suite
// is the conformance suite for executors.
package workertest
