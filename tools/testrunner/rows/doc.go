// Package rows says which tests run where. Table has a row for each part of `make test-all`, and CI is a subset of the
// rows. `make rows` prints them.
//
// A row names packages, never tests. A test that needs special treatment says so itself, with tags in its comment:
//
//	// TestMainJob runs a replicated web application under load.
//	//
//	//test:tags alone basic
//	func TestMainJob(t *testing.T) {
//
// Read finds the tests and their tags in the source, Row.Select chooses among them, and Row.Commands returns what runs
// them. The package runs nothing itself: tools/testrunner does. A rule in tools/house fails if Check finds a test
// that no row runs.
package rows
