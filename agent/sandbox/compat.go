package sandbox

// Functions of version 0.1 that have moved or were renamed.
//
// Deprecated: Use the names on the right.
var (
	Ask        = RequestHandover
	AskTraffic = ReadTraffic
)
