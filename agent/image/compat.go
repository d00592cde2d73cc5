package image

// IDOf is a name of version 0.1.
//
// Deprecated: Use DigestOf.
var IDOf = DigestOf
