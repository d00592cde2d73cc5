package rows

// Tag is something that a test says about itself.
type Tag string

// These tags keep a test out of some rows.
const (
	// Alone needs the whole machine, for its load or to measure memory. It runs only in Exclusive rows.
	Alone Tag = "alone"
	// OwnEngine gives each node a built-in engine, so rows on Docker leave it out.
	OwnEngine Tag = "own-engine"
	// OnlyRoot gains nothing from a second run without privileges.
	OnlyRoot Tag = "only-root"
	// Unraced only computes, and is very slow with the race detector, or does not build with it.
	Unraced Tag = "unraced"
	// Mixed needs an account with a rootless Docker and Podman. It runs only in rows that ask for the tag.
	Mixed Tag = "mixed"
	// Trixie boots Debian 13. It runs only in rows that ask for the tag.
	Trixie Tag = "trixie"
)

// These tags add a test to the rows that ask for them.
const (
	// Basic is repeated on every engine and runtime, and with every way to install the program.
	Basic Tag = "basic"
	// Postgres is repeated with the newest PostgreSQL.
	Postgres Tag = "postgres"
	// Laptop is repeated with the commands of macOS and Windows.
	Laptop Tag = "laptop"
	// Cgo is about a program that is built with cgo.
	Cgo Tag = "cgo"
	// Fuzzed is a fuzz target that gets new inputs, besides its corpus.
	Fuzzed Tag = "fuzzed"
	// FaultSeeds and DataSeeds are repeated with many seeds.
	FaultSeeds Tag = "fault-seeds"
	DataSeeds  Tag = "data-seeds"
)

var tags = []Tag{
	Alone, OwnEngine, OnlyRoot, Unraced, Mixed, Trixie, Basic, Postgres, Laptop, Cgo, Fuzzed, FaultSeeds, DataSeeds,
}
