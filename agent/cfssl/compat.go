package cfssl

// CheckURL returns an error unless text is an HTTPS URL with a host.
//
// Deprecated: It remains for compatibility with version 0.1.
func CheckURL(text string) error { return checkURL(text) }
