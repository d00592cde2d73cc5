package task

// Say is a name of version 0.1.
//
// Deprecated: Use Progress.
var Say = Progress
