// Package integration has no code. Most of its directories test one area each, with whole swarms on a real container
// engine, using package lab. The doc.go of an area says what it needs, and how to run more of its faults.
// These tests run only if -run or -bench selects them:
//
//	make engine && go test ./integration/network -run . -timeout 0 -v
//
// The packages in integration/internal are what the areas share: the lab, images that are built without a registry,
// load, and the program of the last release. Helpers that unit tests also use are in internal/testing.
//
// The table in tools/testrunner/rows says which of them run where.
package integration
